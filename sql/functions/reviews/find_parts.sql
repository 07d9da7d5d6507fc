-- Find the checksums and copies of secrets (own_secrets.sql) in a value. Each match is a *sensitive
-- part* of its string, which sensitive_parts.sql masks.

-- The sensitive parts that a value has, longest first. Each secret has the form {"name": value}.
create or replace function kl_internal.sensitive_parts_in(p_value jsonb, p_secrets jsonb[])
returns text[]
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_text text;
begin
    if p_secrets = '{}' then
        return '{}';
    end if;
    v_text := kl_internal.text_of(p_value);
    return array(
        with secrets as materialized (
            select secret.* from kl_internal.secret_texts(p_secrets) as secret
        ),
        copies (text) as materialized (
            select distinct unnest(
                kl_internal.secret_forms(secret.text) || kl_internal.urlencode(secret.text)
            )
            from secrets as secret
            where kl_internal.is_credential(secret.name, secret.text)
            union
            -- YAML indents each line of a key.
            select (regexp_matches(secret.text, '(?n)^[A-Za-z0-9+/]{16,}=*', 'g'))[1]
            from secrets as secret
            where strpos(v_text, 'PRIVATE KEY') > 0
                and secret.text ~ '^-----BEGIN [A-Z ]*PRIVATE KEY'
        ),
        parts (text) as (
            select kl_internal.checksums_in(
                v_text,
                array(select distinct secret.text from secrets as secret),
                array(
                    select secret.text
                    from secrets as secret
                    where secret.name = '(sensitive part)' and secret.text ~ '^[0-9a-f]+$'
                )
            )
            union
            select copy.text from copies as copy where strpos(v_text, copy.text) > 0
        )
        select part.text from parts as part order by length(part.text) desc, part.text
    );
end;
$$;

-- What a configuration may hash or copy: each secret, and its fields at any depth.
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
    select field.name, case jsonb_typeof(field.value)
        when 'string' then field.value #>> '{}'
        else kl_internal.jsonencode(field.value)
    end
    from fields as field
    where field.value not in ('null', 'true', 'false', '""', '[]', '{}')
        and field.value #>> '{}' <> all (kl_internal.placeholders());
$$;

-- The members of a document, or the credentials in a URL, a connection string or a file.
create or replace function kl_internal.fields_of_secret(p_value jsonb)
returns table (name text, value jsonb)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_in_url   constant text := '://[^:/\s]*:([^@/\s]+)@';
    v_assigned constant text := '([\w-]+)"? *[=:] *["'']?([^\s"'';]+)';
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
            select null, to_jsonb(btrim(v_text, E' \r\n'))
            union all
            select 'password', to_jsonb((regexp_matches(v_text, v_in_url, 'g'))[1])
            union all
            select assignment.match[1], to_jsonb(assignment.match[2])
            from regexp_matches(v_text, v_assigned, 'g') as assignment (match)
            where kl_internal.is_credential(assignment.match[1], assignment.match[2]);
    end if;
end;
$$;

-- The checksums of these secrets in a text: whole, or their first 8 or more characters. p_upstream
-- has further checksums, which other states have computed.
create or replace function kl_internal.checksums_in(
    p_text     text,
    p_secrets  text[],
    p_upstream text[]
)
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate either side
as $$
    -- The text from each position at which a checksum can start.
    with candidates (text, is_hex) as materialized (
        select substr(run.match[1], generate_series(1, length(run.match[1]) - 7), 128), true
        from regexp_matches(p_text, '[0-9a-fA-F]{8,}', 'g') as run (match)
        where length(run.match[1]) <= 1024
        union
        select right(word.match[1], unnest('{24, 28, 44, 88}'::integer[])), false
        from regexp_matches(p_text, '[A-Za-z0-9+/]{8,}=*', 'g') as word (match)
    ),
    checksums (text) as materialized (
        select unnest(array[
            encode(digest.bytes, 'hex'), upper(encode(digest.bytes, 'hex')),
            kl_internal.base64encode(digest.bytes)
        ])
        from unnest(p_secrets) as secret (text)
        cross join convert_to(secret.text, 'UTF8') as plain (bytes)
        cross join unnest(array[
            decode(md5(plain.bytes), 'hex'), sha256(plain.bytes), sha512(plain.bytes),
            -- SHA-1 is slow, and most long secrets are private keys, which resist guessing.
            case
                when length(plain.bytes) <= 1024
                    and exists (select from candidates as candidate where candidate.is_hex)
                then kl_internal.sha1(plain.bytes)
            end
        ]) as digest (bytes)
        union all
        select unnest(p_upstream)
    )
    select left(checksum.text, (
        select max(common.length)
        from generate_series(8, length(checksum.text)) as common (length)
        where candidate.text ^@ left(checksum.text, common.length)
    ))
    from checksums as checksum
    join candidates as candidate on left(candidate.text, 8) = left(checksum.text, 8);
$$;

-- Whether a copy of a string is a secret. Secret stores also hold account IDs and image tags, and a
-- mask would leave their copies unreviewed. So both the name and the value must suggest a secret.
create or replace function kl_internal.is_credential(p_name text, p_text text)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- A word such as "wordpress" is also the name of an image. The others say where a secret is.
    v_plain_value constant text := '^[a-z]+$|^arn:|^[a-z-]+(/[a-z_-]+\d?)+$|^\$\{';
begin
    if p_name = '(sensitive part)' or p_text ~ '^-----BEGIN [A-Z ]*PRIVATE KEY' then
        return true;
    elsif length(p_text) < 9 or p_text ~ v_plain_value
        or kl_internal.is_setting_or_reference(p_text)
    then
        return false;
    elsif kl_internal.secrecy(p_name, null) >= 4 then
        return true;
    elsif kl_internal.secrecy(p_name, null) < 1 or p_text ~ '^[[{]"|\s' then
        return false;
    end if;
    -- Unlike a name, a token mixes both cases with digits, or has a long run with a digit.
    return (p_text ~ '[a-z]' and p_text ~ '[A-Z]' and p_text ~ '\d')
        or (length(p_text) >= 16 and p_text ~ '(?=[A-Za-z]*\d)[A-Za-z0-9]{12}' and (
            p_text !~ '^[a-z0-9-]+(\.[a-z0-9-]+)*\.[a-z]{2,8}($|[:/])'  -- a host or an image
        ));
end;
$$;
