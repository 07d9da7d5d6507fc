-- The secrets that a value may have in one of the forms that Terraform's functions give them: as
-- they are, in another case, escaped, in base64 or hashed. The search is for values whose
-- configuration is not at hand. It accepts more coincidences than the permanent marks could.
create or replace function kl_internal.traces_in(p_value jsonb, p_secrets text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text    constant text := p_value::text;
    v_letters constant text := kl_internal.letters_and_digits(v_text);
    v_secret  text;
    v_plain   text;
begin
    if p_value <@ '[null, true, false, "", [], {}]' then
        return;
    end if;
    foreach v_secret in array p_secrets loop
        v_plain := kl_internal.letters_and_digits(kl_internal.json_escaped(v_secret));
        if (length(v_plain) >= 4 and strpos(v_letters, v_plain) > 0)
            or (length(v_plain) < 4 and v_secret = any (regexp_split_to_array(v_text, '\W+')))
            or exists (
                select
                from kl_internal.encoded_forms(convert_to(v_secret, 'UTF8')) as form (text)
                where form.text <> '' and strpos(v_text, form.text) > 0
            )
        then
            return next v_secret;
        end if;
    end loop;
end;
$$;

create or replace function kl_internal.has_trace(p_value jsonb, p_secrets text[])
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_secrets <> '{}' and exists (select from kl_internal.traces_in(p_value, p_secrets));
$$;

-- The part of a JSON text that neither a change of case nor the escapes of JSON and URLs alter.
create or replace function kl_internal.letters_and_digits(p_text text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select lower(regexp_replace(p_text, '\\+(u00..|[nrt])|%[0-9A-F]{2}|[^A-Za-z0-9]', '', 'g'));
$$;

-- Strings that give a secret away: itself in quotes, base64 at each alignment, and its digests.
create or replace function kl_internal.encoded_forms(p_secret bytea)
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select to_json(convert_from(p_secret, 'UTF8'))::text
    union all
    select '"' || encode(p_secret, 'base64') || '"'
    union all
    select encode(
        substr(p_secret, shift.start, least((length(p_secret) - shift.start + 1) / 3 * 3, 54)),
        'base64'  -- 54 bytes fit into its first line
    )
    from generate_series(1, 3) as shift (start)
    union all
    select left(encode(digest.bytes, encoding.name), 8)
    from unnest(array[decode(md5(p_secret), 'hex'), sha256(p_secret), sha512(p_secret)])
        as digest (bytes)
    cross join unnest('{hex,base64}'::text[]) as encoding (name);
$$;

-- An array of a value and the texts that it has in base64, at any depth, as in a cloud-init file.
create or replace function kl_internal.unwrapped(p_value jsonb)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive layers (value) as (
        select p_value
        union
        select to_jsonb(decoded.text)
        from layers as layer
        cross join regexp_matches(layer.value::text, '\\+[nrt]|([A-Za-z0-9+/]{6,}=*)', 'g')
            as encoded (match)
        cross join kl_internal.from_base64(encoded.match[1]) as decoded (text)
        where decoded.text is not null
    )
    select jsonb_agg(layer.value) from layers as layer;
$$;

-- The text that a string encodes in base64. Null for any other string, and for binary data.
create or replace function kl_internal.from_base64(p_text text)
returns text
language plpgsql immutable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_escaped text;
begin
    if length(p_text) % 4 <> 0 or p_text !~ '^[A-Za-z0-9+/]+={0,2}$' then
        return null;
    end if;
    begin
        v_escaped := replace(encode(decode(p_text, 'base64'), 'escape'), '\000', '');  -- UTF-16
        return convert_from(decode(v_escaped, 'escape'), 'UTF8');
    exception
        when data_exception then
            return null;
    end;
end;
$$;

-- Whether a value has a result of base64gzip or bcrypt, which cannot be searched.
create or replace function kl_internal.is_unsearchable(p_value jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select p_value::text ~ '"H4sI|H4sIA|\$2a\$';
$$;
