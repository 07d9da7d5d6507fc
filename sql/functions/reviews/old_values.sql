-- Step 3 of plan_values.sql: mask the old values that may come from a secret. Their configuration
-- is gone, so only the values tell. The client has masked those whose secrets are out of reach.
--
-- A function of Terraform either keeps some characters of its argument, encodes it, or hashes it.
-- The first two leave a trace or a fragment (fragments.sql). A digest cannot be searched, so it is
-- masked without a search.

-- p_old and p_new are masked. The server knows p_upstream and p_parts; the client has sent p_held.
create or replace function kl_internal.mask_old_values(
    p_old      jsonb,
    p_new      jsonb,
    p_upstream text[],
    p_parts    text[],
    p_held     text[]
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_object_agg(attribute.key, case
        when attribute.value in (p_new -> attribute.key, '"(sensitive value)"')
            then attribute.value
        when kl_internal.has_trace(attribute.value, p_upstream)
            or kl_internal.loses_part(attribute.value, p_new -> attribute.key, p_parts)
            or kl_internal.has_fragment(attribute.value, p_new -> attribute.key, p_held)
            then '"(sensitive value)"'
        else kl_internal.mask_digests(attribute.value, p_new -> attribute.key)
    end), p_old)
    from jsonb_each(p_old) as attribute
    where p_upstream <> '{}' or p_parts <> '{}' or p_held <> '{}';
$$;

-- Mask the digests that a change removes, except the tag or digest of a container image. The rest
-- of their strings still shows.
create or replace function kl_internal.mask_digests(p_old jsonb, p_new jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_image   constant text := '(\w:([\w.]+-)*[0-9a-f]{40}|@sha256:[0-9a-f]{64})\M';
    v_hex     constant text := '[0-9a-fA-F]{32,}';
    v_base64  constant text := '(?<![\w+/])(?:[A-Za-z0-9+/]{43}=|[A-Za-z0-9+/]{86}==)';
    v_uuid_5  constant text := '[0-9a-f]{8}-[0-9a-f]{4}-5[0-9a-f-]{21}';
    v_new     constant text := coalesce(p_new::text, '');
    v_old     text := p_old::text;
    v_digest  text;
begin
    for v_digest in
        select distinct digest.match[1]
        from jsonb_path_query(p_old, 'strict $.** ? (@.type() == "string")') as string (value)
        cross join regexp_matches(
            regexp_replace(string.value #>> '{}', v_image, ' ', 'g'),
            concat_ws('|', v_hex, v_base64, v_uuid_5), 'g'
        ) as digest (match)
        where strpos(v_new, digest.match[1]) = 0 and digest.match[1] ~ '\D'
    loop
        v_old := replace(v_old, v_digest, '(sensitive value)');
    end loop;
    return v_old::jsonb;
end;
$$;

-- With ignore_changes, a new value has old parts. p_paths has a list of steps for each.
create or replace function kl_internal.mask_kept(p_shown jsonb, p_paths jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_steps text[];
begin
    for v_steps in
        select array(select jsonb_array_elements_text(path.value))
        from jsonb_array_elements(p_paths) as path
    loop
        if p_shown #> v_steps is not null then
            p_shown := jsonb_set(p_shown, v_steps, '"(sensitive value)"');
        end if;
    end loop;
    return p_shown;
end;
$$;

-- A provider may have computed an old value from a secret of the same object, as a checksum or in
-- the response of an API. Such a computed attribute has no known new value.
create or replace function kl_internal.mask_computed(p_before jsonb, p_shown jsonb, p_after jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_own text[];
begin
    if p_shown is not distinct from p_before then
        return p_shown;
    end if;

    v_own := array(
        select string.value
        from kl_internal.hidden_values(p_before, p_shown) as hidden (value)
        cross join lateral kl_internal.sensitive_strings('', hidden.value, p_shortest => 1)
            as string
        where string.is_secret or length(string.value) >= 8
    );
    return p_shown || coalesce(jsonb_object_agg(attribute.key, '(sensitive value)'::text), '{}')
    from jsonb_each(p_shown) as attribute
    where coalesce(p_after -> attribute.key, 'null') in ('null', '"(known after apply)"')
        and (
            attribute.value #>> '{}' ~ '^("?[0-9a-f]{32,}"?|[A-Za-z0-9+/]{6,}==?)$'
            or kl_internal.has_trace(attribute.value, v_own)
        );
end;
$$;

-- Whether a change removes a part of a secret. One that stays, such as a host name, is
-- public, because the new value does not depend on a secret.
--
-- The caller may not know these secrets, so only their whole parts count, and not fragments.
create or replace function kl_internal.loses_part(p_old jsonb, p_new jsonb, p_parts text[])
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.has_trace(p_old, p_parts) and exists (
        select
        from unnest(p_parts) as part (text)
        where kl_internal.has_trace(p_old, array[part.text])
            and not kl_internal.has_trace(coalesce(p_new, 'null'), array[part.text])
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
begin
    return query
        select part.text
        from unnest(array[p_secret, kl_internal.from_base64(p_secret)]) as whole (text)
        cross join unnest(whole.text || regexp_split_to_array(whole.text, v_delimiter))
            as part (text)
        where length(kl_internal.letters_and_digits(part.text)) >= 8;
end;
$$;
