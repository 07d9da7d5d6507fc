-- Step 3 of plan_values.sql: mask the old values that may come from a secret. Their configuration
-- is gone, so only the values tell. The client has masked those whose secrets are out of reach.
--
-- A function of Terraform either keeps some characters of its argument, encodes it, or hashes it.
-- The first two leave a trace (traces.sql) or a fragment (fragments.sql). A digest or a compressed
-- text cannot be searched, so it is masked without a search.

-- What to search the old values of a plan for.
create or replace function kl_internal.secrets_to_search(
    p_state_id      uuid,
    p_plan          jsonb,
    -- The sensitive strings of all upstream states, and their parts.
    out strings     text[],
    -- The long, certain credentials among them, for objects that depend on no secret's source.
    out credentials text[],
    -- The credentials that the client has sent, as has_fragment takes them.
    out held        text[]
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with sent as materialized (
        select string.*, output.is_read
        from (
            select jsonb_path_query(p_plan, '$.read_secrets[*]'), true
            union
            select jsonb_path_query(p_plan, '$.upstream_outputs[*].value'), false
        ) as output (value, is_read)
        cross join kl_internal.sensitive_strings('', output.value, p_shortest => 1) as string
    ),
    direct as materialized (
        select string.* from kl_internal.strings_used_by(array[p_state_id]) as string
        union
        select sent.value, sent.is_secret from sent where sent.is_read
    ),
    -- A root in between may no longer have the output that passed a secret on.
    known as materialized (
        select string.*
        from kl_internal.strings_used_by(kl_internal.with_upstreams(p_state_id)) as string
        union
        table direct
    ),
    long as materialized (
        select distinct credential.*
        from known
        cross join kl_internal.credentials_in(known.value, known.is_secret) as credential
        where length(kl_internal.letters_and_digits(credential.value)) >= 8
    )
    select
        array(
            select direct.value from direct
            union
            select kl_internal.parts_of_secret(direct.value) from direct
            union
            select kl_internal.parts_of_secret(known.value) from known where known.is_secret
            union
            select long.value from long
        ),
        array(select long.value from long where long.is_certain),
        kl_internal.searchable(array(
            select credential.value
            from sent
            cross join kl_internal.credentials_in(sent.value, sent.is_secret) as credential
        ));
$$;

-- Mask the attributes of p_shown with a secret that p_public lacks. One that the new value shows
-- too, such as a host name, is public.
--
-- The secrets in p_whole count only as a whole, because the caller may not know them. p_held has
-- those that the caller has sent, or is null if the object did not depend on a secret's source.
create or replace function kl_internal.mask_found(
    p_shown  jsonb,
    p_public jsonb,
    p_whole  text[],
    p_held   text[] default null
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_name   text;
    v_value  jsonb;
    v_public jsonb;
begin
    if p_whole <> '{}' then  -- most objects have none of them
        p_whole := array(select kl_internal.traces_in(kl_internal.unwrapped(p_shown), p_whole));
    end if;
    for v_name, v_value, v_public in
        select
            attribute.key, kl_internal.unwrapped(attribute.value),
            kl_internal.unwrapped(p_public -> attribute.key)
        from jsonb_each(p_shown) as attribute
        where (p_held is not null or p_whole <> '{}')
            and attribute.value is distinct from p_public -> attribute.key
            and attribute.value not in ('null', '"(sensitive value)"')
    loop
        if (p_held is not null and kl_internal.is_unsearchable(v_value))
            or kl_internal.has_fragment(v_value, v_public, p_held)
            or exists (
                select kl_internal.traces_in(v_value, p_whole)
                except
                select kl_internal.traces_in(v_public, p_whole)
            )
        then
            p_shown := jsonb_set(p_shown, array[v_name], '"(sensitive value)"');
        end if;
    end loop;
    return p_shown;
end;
$$;

-- Mask the digests that a change removes, except the tag or digest of a container image. The rest
-- of their strings still shows.
create or replace function kl_internal.mask_digests(p_old jsonb, p_new jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_image   constant text := '(\w:([\w.-]*[_.-])?[0-9a-f]{40}|@sha256:[0-9a-f]{64})\M';
    v_hex     constant text := '[0-9a-f]{32,}';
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
            or (v_own <> '{}' and kl_internal.is_unsearchable(attribute.value))
            or kl_internal.has_trace(attribute.value, v_own)
        );
end;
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
