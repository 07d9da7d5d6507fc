-- Find the checksums and copies of a state's own masked values. Terraform does not mark those if
-- the secret comes from an unmarked variable or a file, and only a provider marks it:
--
--     password = var.password            (masked)
--     triggers = sha256(var.password)    (would confirm a guess)
--
-- Each match is a *sensitive part* of its string. sensitive_parts.sql masks them.

-- The sensitive parts in the objects and outputs of a plan. p_masked is from kl.mask_plans.
create or replace function kl_internal.sensitive_parts_of_plan(
    p_state_id uuid,
    p_plan     jsonb,
    p_masked   jsonb
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with sides as materialized (
        select change.object ->> 'type' as type, side.clear, side.shown
        from kl_internal.masked_changes(p_plan, p_masked) as change
        cross join lateral (
            values (change.object -> 'before', change.old), (change.object -> 'after', change.new)
        ) as side (clear, shown)
    )
    select kl_internal.sensitive_parts_in(
        to_jsonb(array(select side.shown from sides as side))
            || jsonb_path_query_array(p_plan, '$.outputs[*].value'),
        array(
            select kl_internal.secrets_of(side.type, side.clear, side.shown) from sides as side
            union
            select kl_internal.stored_secrets(p_state_id, concat(p_plan ->> 'slice'))
        )
    );
$$;

-- The sensitive parts that a value has, longest first. p_secrets is from secrets_of.
create or replace function kl_internal.sensitive_parts_in(p_value jsonb, p_secrets jsonb[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive fields (name, value) as (
        select secret.key, secret.value
        from unnest(p_secrets) as given (pair)
        cross join jsonb_each(given.pair) as secret
        union
        select coalesce(child.key, field.name), child.value
        from fields as field
        cross join kl_internal.decoded(field.value) as document (value)
        cross join lateral (
            select member.key, member.value from kl_internal.members(document.value) as member
            union all
            select 'password', to_jsonb(substring(field.value #>> '{}', '://[^:/\s]*:([^@/\s]+)@'))
            where jsonb_typeof(field.value) = 'string' and strpos(field.value #>> '{}', '@') > 0
        ) as child
    ),
    secrets (name, text) as materialized (
        select field.name, field.value #>> '{}'
        from fields as field
        where jsonb_typeof(field.value) in ('string', 'number')
            and field.value #>> '{}' <> all (kl_internal.placeholders() || '{""}')
        union
        select field.name, kl_internal.jsonencode(field.value)
        from fields as field
        where jsonb_typeof(field.value) in ('object', 'array') and field.value not in ('{}', '[]')
    ),
    searched (text) as materialized (
        select kl_internal.text_of(p_value)
    ),
    parts (text) as (
        select kl_internal.checksums_in(
            (table searched), array(select distinct secret.text from secrets as secret)
        )
        union
        select form.text
        from secrets as secret
        cross join unnest(
            kl_internal.secret_forms(secret.text) || kl_internal.urlencode(secret.text)
        ) as form (text)
        where case when strpos((table searched), form.text) > 0
            then kl_internal.is_credential(secret.name, secret.text)
        end
    )
    select array(
        select part.text
        from parts as part
        where p_secrets <> '{}'
        order by length(part.text) desc, part.text
    );
$$;

-- The checksums of these secrets in a text: whole, or their first 8 or more characters.
create or replace function kl_internal.checksums_in(p_text text, p_secrets text[])
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_words    constant text := (
        select string_agg(distinct word.match[1], ' ')
        from regexp_matches(p_text, '[A-Za-z0-9+/]{8,}=*', 'g') as word (match)
    );
    v_has_hex  constant boolean := v_words ~* '[0-9a-f]{8}';
    v_checksum text;
    v_rest     text;
begin
    for v_checksum in
        select form.text
        from unnest(p_secrets) as secret (text)
        cross join convert_to(secret.text, 'UTF8') as plain (bytes)
        cross join unnest(array[
            decode(md5(plain.bytes), 'hex'), sha256(plain.bytes), sha512(plain.bytes),
            -- SHA-1 is slow, and most long secrets are private keys, which resist guessing.
            case
                when v_has_hex and length(plain.bytes) <= 1024 then kl_internal.sha1(plain.bytes)
            end
        ]) as digest (bytes)
        cross join unnest(array[
            encode(digest.bytes, 'hex'), upper(encode(digest.bytes, 'hex')),
            kl_internal.base64encode(digest.bytes)
        ]) as form (text)
        where strpos(v_words, left(form.text, 8)) > 0
    loop
        foreach v_rest in array (string_to_array(v_words, left(v_checksum, 8)))[2:] loop
            return next left(v_checksum, 8 + max(more.count))
            from generate_series(0, length(v_checksum) - 8) as more (count)
            where v_rest ^@ substr(v_checksum, 9, more.count);
        end loop;
    end loop;
end;
$$;

-- Whether a copy of a masked string is a secret. Secret stores also hold regions, host names and
-- image tags, and a mask would leave their copies unreviewed.
create or replace function kl_internal.is_credential(p_name text, p_text text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when kl_internal.is_setting_or_reference(p_text) then false
        -- It must be longer than "postgres" and "password".
        when p_name ~* '(password|passwd|passphrase|pwd)$' then length(p_text) >= 9
        when kl_internal.is_identifier_name(p_name) then false
        else kl_internal.looks_random(p_text) and p_text in (
            select credential.value from kl_internal.credentials_in(p_text, true) as credential
        )
    end;
$$;

-- Like names_identifier, also for names such as "CLIENT_ID", "clientId" and "/shop/client-id".
create or replace function kl_internal.is_identifier_name(p_name text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.names_identifier(jsonb_build_array(
        lower(regexp_replace(p_name, '\W|(?<=[a-z])(?=[A-Z])', '_', 'g'))
    ));
$$;

-- The masked values of the current resources, which a scoped plan may lack. A slice gets only its
-- own: a mask would confirm its guess of another slice's secret.
create or replace function kl_internal.stored_secrets(p_state_id uuid, p_slice text)
returns setof jsonb
language sql stable strict
set search_path = pg_catalog, pg_temp
as $$
    with blocks as materialized (
        select distinct block.config_path, block.type
        from kl_internal.blocks as block
        where block.state_id = p_state_id and block.mode = 'managed'
    ),
    -- Parse no other objects. Terraform before 1.8 stores no marks of a schema.
    marked as materialized (
        select block.config_path
        from blocks as block
        where kl_internal.known_secrets() ? block.type
            or block.config_path in (
                select mark.config_path
                from kl_internal.sensitive_marks as mark
                where mark.state_id = p_state_id and mark.marks <> '[]' and mark.upstream is null
            )
            or block.type in (
                select known.type from kl_internal.type_shapes as known where known.marks <> '[]'
            )
    )
    select kl_internal.secrets_of(content.type, attributes.clear, kl_internal.masked_attributes(
        jsonb_build_object('attributes', attributes.clear), content.type, content.marks, false
    ))
    from marked as block
    cross join lateral kl_internal.instances_of(p_state_id, block.config_path) as instance
    cross join lateral kl_internal.content_of(p_state_id, instance.id) as content
    cross join kl_internal.untyped_attributes(content.document) as attributes (clear)
    where instance.path <@ (select (kl_internal.find_slice(p_state_id, p_slice)).writes);
$$;

-- The masked values of one object, each as {"name": value}.
create or replace function kl_internal.secrets_of(p_type text, p_clear jsonb, p_shown jsonb)
returns setof jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_type = 'aws_ssm_parameter' and p_clear ->> 'type' in ('String', 'StringList') then
        return;  -- the provider calls every parameter sensitive
    end if;
    return query select kl_internal.named_secrets('', p_clear, p_shown);
end;
$$;

-- The largest masked values below a field, each with its nearest name other than "value".
create or replace function kl_internal.named_secrets(p_name text, p_clear jsonb, p_shown jsonb)
returns setof jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_shown = '"(sensitive value)"' then
        return next jsonb_build_object(p_name, p_clear);
    elsif jsonb_typeof(p_shown) = 'object' then
        return query
            select kl_internal.named_secrets(
                -- A parameter or an environment variable has its name beside its value.
                coalesce(nullif(field.key, 'value'), p_clear ->> 'name', p_name),
                p_clear -> field.key, field.value
            )
            from jsonb_each(p_shown) as field
            where field.value <> p_clear -> field.key;
    elsif jsonb_typeof(p_shown) = 'array' then
        return query
            select kl_internal.named_secrets(p_name, p_clear -> element.no, p_shown -> element.no)
            from generate_series(0, jsonb_array_length(p_shown) - 1) as element (no);
    end if;
end;
$$;
