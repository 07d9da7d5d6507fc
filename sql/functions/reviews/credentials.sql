-- Which strings of a sensitive value grant access. A secret store also holds account IDs and image
-- tags, and a URL has a host. A search for those would mask half of a plan.

-- What a configuration may hash or copy: each secret, and its fields at any depth. Each element of
-- p_secrets has the form {"name": value}.
create or replace function kl_internal.secret_texts(p_secrets jsonb[])
returns table (name text, text text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive fields (name, value) as (
        select secret.key, secret.value
        from unnest(p_secrets) as given (pair)
        cross join jsonb_each(given.pair) as secret
        union
        select coalesce(child.name, field.name), child.value
        from fields as field
        cross join kl_internal.fields_of_secret(field.value) as child
    )
    select field.name, field.value #>> '{}'
    from fields as field
    where jsonb_typeof(field.value) in ('string', 'number')
        and field.value #>> '{}' <> all (kl_internal.placeholders() || '{""}');
$$;

-- The members of a document, or the credentials in a URL, a connection string or a file.
create or replace function kl_internal.fields_of_secret(p_value jsonb)
returns table (name text, value jsonb)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_in_url   constant text := '://[^:/\s]*:([^@/\s]+)@';
    v_text     constant text := p_value #>> '{}';
    -- A large document has too many fields to hash each.
    v_document constant jsonb := case
        when octet_length(v_text) <= 16384 then kl_internal.decoded(p_value)
        else p_value
    end;
begin
    if jsonb_typeof(v_document) in ('object', 'array') then
        return query select member.key, member.value from kl_internal.members(v_document) as member;
    elsif v_text ~ '[=:\s]' then
        return query
            select null, to_jsonb(btrim(v_text, E' \r\n')) where octet_length(v_text) <= 16384
            union all
            select 'password', to_jsonb((regexp_matches(v_text, v_in_url, 'g'))[1])
            union all
            select assigned.name, to_jsonb(assigned.value)
            from kl_internal.assignments(v_text) as assigned
            where kl_internal.is_credential(assigned.name, assigned.value);
    end if;
end;
$$;

-- Whether both the name and the text of a masked string suggest a secret.
create or replace function kl_internal.is_credential(p_name text, p_text text)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- A word such as "wordpress" is also the name of an image. The others say where a secret is.
    v_plain_value constant text := '^[a-z]+$|^arn:|^[a-z-]+(/[a-z_-]+\d?)+$|^\$\{';
    v_level       constant integer := kl_internal.secrecy(p_name, null);
    -- This includes identifiers such as token_uri and site_key, if they look like a token.
    v_is_named    constant boolean := v_level >= 1
        or lower(p_name) ~ kl_internal.name_ending('mention')
        or lower(p_name) ~ kl_internal.name_ending('key');
begin
    if p_text ^@ '-----BEGIN ' and p_text ~ '^-----BEGIN [A-Z ]*PRIVATE KEY' then
        return true;
    elsif not v_is_named or length(p_text) < 9 or p_text ~ v_plain_value
        or kl_internal.is_setting_or_reference(p_text)
    then
        return false;
    elsif v_level >= 4 then
        return true;
    elsif p_text ~ '^[[{]"|\s' then
        return false;
    end if;
    -- Unlike a name, a token mixes both cases with digits, or has a long run with a digit.
    return (p_text ~ '[a-z]' and p_text ~ '[A-Z]' and p_text ~ '\d')
        or (length(p_text) >= 16 and p_text ~ '(?=[A-Za-z]*\d)[A-Za-z0-9]{12}' and (
            p_text !~ '^[a-z0-9-]+(\.[a-z0-9-]+)*\.[a-z]{2,8}($|[:/])'  -- a host or an image
        ));
end;
$$;

-- The parts of a sensitive output that grant access. A URL or a document also has names, such as
-- "production" or "readonly", which unrelated values share. p_is_secret is false for a field of a
-- sensitive object that is not named like a secret. A part is not certain if only its name or only
-- its randomness suggests it.
create or replace function kl_internal.credentials_in(p_string text, p_is_secret boolean)
returns table (value text, is_certain boolean)
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_compound constant text := '\n.|://|^\s*[[{]\s*["{]|^[A-Za-z _]{3,}=.*[;& ]\w+=|^arn:'
        '|^/[a-z]+/|[a-z0-9-]{3}\.[a-z]{2,8}(:\d+|/|$)';
    -- ARNs and certificates, the latter also in base64.
    v_public   constant text := '\marn:[^\s"]+|BEGIN CERTIFICATE-+[^-]+'
        '|LS0tLS1CRUdJTiBDRVJU[^\s"]*';
    v_in_url   constant text := ':([^:@/\s]+)@';
    v_text     text;
begin
    foreach v_text in array array_remove(array[p_string, kl_internal.from_base64(p_string)], null)
    loop
        if p_is_secret and v_text !~ v_compound then
            return query select v_text, true;
            continue;
        end if;
        v_text := regexp_replace(v_text, v_public, ' ', 'g');
        v_text := regexp_replace(v_text, '([A-Za-z0-9+/]{64})\r?\n', '\1', 'g');  -- as in PEM
        return query
            select (regexp_matches(v_text, v_in_url, 'g'))[1], true
            union
            select named.value, kl_internal.looks_random(named.value)
            from kl_internal.assignments(v_text) as named
            where kl_internal.secrecy(named.name, null) >= 1
            union
            select run.match[1], false
            from regexp_matches(v_text, '[A-Za-z0-9+/]{100,}|[^\s"''=:@,;&?/._-]{12,}', 'g')
                as run (match)
            where kl_internal.looks_random(run.match[1]);
    end loop;
end;
$$;

-- Unlike a name, a commit or the ID of a cloud object, a generated secret mixes both cases with
-- digits, and has few words.
create or replace function kl_internal.looks_random(p_text text)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select (p_text ~ '^[0-9a-f]{32,}$' and length(p_text) <> 40) or (
        p_text ~ '[a-z][A-Z0-9]' and p_text ~ '\d[A-Z]|[A-Z]\d'
        and length(regexp_replace(p_text, '[A-Z]?[a-z]{3,}|[_-]', '', 'g')) >= 8
    );
$$;

-- What a configuration may cut or decode out of a secret, such as the password of a URL.
create or replace function kl_internal.parts_of_secret(p_secret text)
returns setof text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Neither the lines of a PEM key nor the scheme of a URL are worth a search.
    v_delimiter constant text := '-----BEGIN[^-]*-----[^-]*|\w+://|[\s"''=:@,;&?<>]';
    v_in_path   constant text := '[/:]([\w-]{16,})(?![\w.-])';
begin
    return query
        select part.text
        from unnest(array[p_secret, kl_internal.from_base64(p_secret)]) as whole (text)
        cross join unnest(whole.text || regexp_split_to_array(whole.text, v_delimiter))
            as part (text)
        where length(kl_internal.letters_and_digits(part.text)) >= 8
        union
        -- The URL of a webhook has its token in the path.
        select segment.match[1]
        from regexp_matches(p_secret, v_in_path, 'g') as segment (match)
        where strpos(p_secret, '://') > 0 and segment.match[1] ~ '\d|[a-z][A-Z]';
end;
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
