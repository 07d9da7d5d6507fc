-- Convert text, and format values for messages.

-- The first half of the SHA-256 of a string.
create or replace function kl_internal.text_digest(p_text text)
returns uuid
-- A SQL function would be planned again for each calling statement: convert_to is only stable, so
-- PostgreSQL could not inline it.
language plpgsql immutable parallel safe
as $$
begin
    return pg_catalog.encode(pg_catalog.substr(
        pg_catalog.sha256(pg_catalog.convert_to(p_text, 'UTF8')), 1, 16
    ), 'hex')::uuid;
end;
$$;

create or replace function kl_internal.uuid_or_null(p_text text)
returns uuid
language sql immutable strict
as $$
    select case when p_text ~ '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$' then p_text::uuid end;
$$;

-- Decode a percent-encoded name from a URL. Returns null if the decoded bytes are not valid text.
create or replace function kl_internal.percent_decoded(p_name text)
returns text
language plpgsql immutable strict parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    -- Undo the percent-encoding as bytes, because one character can span several escapes.
    return convert_from(string_agg(
        case
            when p.part[1] ~ '^%.' then decode(substr(p.part[1], 2), 'hex')
            else convert_to(p.part[1], 'UTF8')
        end,
        '' order by p.no
    ), 'UTF8')
    from regexp_matches(p_name, '%[0-9a-fA-F]{2}|[^%]+|%', 'g') with ordinality as p (part, no);
exception
    when character_not_in_repertoire or untranslatable_character or invalid_parameter_value then
        return null;  -- no name has such characters
end;
$$;

-- Quote an argument for a POSIX shell.
create or replace function kl_internal.shell_word(p_text text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_text ~ '^[\w./-]+$' then p_text
        else '''' || replace(p_text, '''', '''\''''') || ''''
    end;
$$;

-- List the first three names for a message: "a, b, c and 2 more". Returns null for an empty array.
create or replace function kl_internal.first_names(p_names text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select nullif(concat(
        array_to_string(p_names[:3], ', '),
        case when cardinality(p_names) > 3 then format(' and %s more', cardinality(p_names) - 3) end
    ), '');
$$;

-- Format a timestamp for API responses: RFC 3339, in UTC.
create or replace function kl_internal.wire_time(p_time timestamptz)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select to_char(p_time at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
$$;
