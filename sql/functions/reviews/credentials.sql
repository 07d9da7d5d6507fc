-- Find the credentials in a sensitive value: the strings that grant access, such as passwords and
-- tokens. A review masks every copy of a credential. It does not do that for the value's other
-- strings, such as account IDs, image tags or the host of a URL, which would hide half of the plan.

-- The strings and numbers in some secrets, at any depth, as text. A configuration may copy or hash
-- any of them. Each element of p_secrets has the form {"name": value}. is_field is true for a named
-- part of a secret, such as the password in a URL.
create or replace function kl_internal.secret_texts(p_secrets jsonb[])
returns table (name text, text text, is_field boolean)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive fields (name, value, is_field) as (
        select secret.key, secret.value, false
        from unnest(p_secrets) as given (pair)
        cross join jsonb_each(given.pair) as secret
        union all
        select
            coalesce(child.name, field.name), child.value, field.is_field or child.name is not null
        from fields as field
        cross join kl_internal.fields_of_secret(field.value) as child
        where child.value <> field.value
    )
    select field.name, field.value #>> '{}', field.is_field
    from fields as field
    where jsonb_typeof(field.value) in ('string', 'number')
        and field.value #>> '{}' <> all (kl_internal.placeholders() || '{""}');
$$;

-- Split a secret into its direct parts: the fields or elements of a JSON document, the decoded text
-- of a base64 string, or the credentials in a URL, a connection string or a file's contents.
-- Returns one row for each part, with a null name if the part has none.
create or replace function kl_internal.fields_of_secret(p_value jsonb)
returns table (name text, value jsonb)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_in_url   constant text := '://[^:/\s]*:([^@/\s]+)@';
    v_text     constant text := p_value #>> '{}';
    -- Parse a string that holds a JSON document, but only up to 16 kB, because hashing all fields
    -- of a larger one would take too long.
    v_document constant jsonb := case
        when octet_length(v_text) <= 16384 then kl_internal.decoded(p_value)
        else p_value
    end;
begin
    if jsonb_typeof(v_document) in ('object', 'array') then
        return query select member.key, member.value from kl_internal.members(v_document) as member;
    elsif v_text ~ '^[A-Za-z0-9+/]{8,}={0,2}$' then
        return query select null, to_jsonb(kl_internal.from_base64(v_text));
    elsif v_text ~ '[=:\s]' then
        return query
            select null, to_jsonb(btrim(v_text, E' \r\n')) where octet_length(v_text) <= 16384
            union all
            select 'password', to_jsonb((regexp_matches(v_text, v_in_url, 'g'))[1])
            where strpos(v_text, '://') > 0
            union all
            select assigned.name, to_jsonb(assigned.value)
            from kl_internal.assignments(v_text) as assigned
            where kl_internal.secrecy(assigned.name, assigned.value)
                >= kl_internal.level('possible');
    end if;
end;
$$;

-- Whether a masked string is a credential. Either its format shows that (announced_secrets.sql), or
-- both its name and its text suggest a secret.
create or replace function kl_internal.is_credential(p_name text, p_text text)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- These values are not credentials: a lower-case word such as "wordpress", which may also name
    -- an image; and an ARN, a path or a ${...} expression, which only refers to a secret.
    v_plain_value constant text := '^[a-z]+$|^arn:|^[a-z-]+(/[a-z_-]+\d?)+$|^\$\{';
    v_level       constant integer := kl_internal.secrecy(p_name, null);
    -- Whether the name may denote a credential. This includes names such as token_uri and site_key,
    -- whose value counts only if it also looks like a token (see the last test).
    v_is_named    constant boolean := v_level >= kl_internal.level('possible')
        or lower(p_name) ~ kl_internal.name_ending('mention')
        or lower(p_name) ~ kl_internal.name_ending('key');
begin
    if kl_internal.announces_secret(p_text) then
        return true;
    elsif not v_is_named or length(p_text) < 9 or p_text ~ v_plain_value
        or kl_internal.is_setting_or_reference(p_text)
    then
        return false;
    elsif v_level >= kl_internal.level('password') then
        return true;
    elsif p_text ~ '^[[{]"|\s' then
        return false;
    end if;
    -- Accept the text if it looks like a token rather than a name: it mixes upper case, lower case
    -- and digits, or has a long alphanumeric sequence that includes a digit.
    return (p_text ~ '[a-z]' and p_text ~ '[A-Z]' and p_text ~ '\d')
        or (length(p_text) >= 16 and p_text ~ '(?=[A-Za-z]*\d)[A-Za-z0-9]{12}' and (
            -- Exclude host names and image references.
            p_text !~ '^[a-z0-9-]+(\.[a-z0-9-]+)*\.[a-z]{2,8}($|[:/])'
        ));
end;
$$;

-- The text that a string encodes in base64. Null for any other string, and for binary data.
create or replace function kl_internal.from_base64(p_text text)
returns text
language plpgsql immutable strict
set search_path = pg_catalog, pg_temp
as $$
begin
    return convert_from(decode(p_text, 'base64'), 'UTF8');
exception
    when data_exception then
        return null;
end;
$$;
