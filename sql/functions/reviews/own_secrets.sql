-- The secrets whose checksums and copies a review masks. Terraform does not mark those if the
-- secret comes from an unmarked variable or a file, and only a provider marks it:
--
--     password = var.password            (masked)
--     triggers = sha256(var.password)    (would confirm a guess)
--
-- Each secret has the form {"name": value}. find_parts.sql searches for them. Only a masked value
-- counts: by its name alone, a variable may as well have an image tag or the path of a secret.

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
            union
            -- With this name, a secret counts whatever it looks like.
            select jsonb_build_object('(sensitive part)', part.text)
            from kl_internal.upstream_parts(p_state_id, p_plan) as part (text)
        )
    );
$$;

-- The sensitive parts in the outputs that a plan may have read, directly or through other states.
create or replace function kl_internal.upstream_parts(p_state_id uuid, p_plan jsonb)
returns setof text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with direct (id) as (
        select reader.upstream_id
        from kl_internal.readers as reader
        where reader.reader_id = p_state_id
        union
        select kl_internal.states_read_by_plan(
            (select state.origin from kl_internal.states as state where state.id = p_state_id),
            p_plan
        )
    ),
    upstreams (id, since) as materialized (
        select chain.id, kl_internal.recent_since(chain.id)
        from (select distinct unnest(kl_internal.with_upstreams(direct.id)) from direct)
            as chain (id)
    )
    select unnest(kl_internal.sensitive_parts_in(
        (
            select jsonb_agg(kl_internal.projected(object.body) -> 'value')
            from kl_internal.blocks as block
            cross join kl_internal.instances_of(upstream.id, block.config_path, upstream.since)
                as output
            cross join kl_internal.object_of(upstream.id, output.id) as object
            where block.state_id = upstream.id and block.type = ''
        ),
        array(select kl_internal.stored_secrets(upstream.id, ''))
    ))
    from upstreams as upstream
    union
    select jsonb_array_elements_text(nullif(p_plan -> 'previewed_parts', 'null'));
$$;

-- After a failed rotation, other objects still have the old secret. So recent versions count, too.
create or replace function kl_internal.recent_since(p_state_id uuid)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select max(version.version_no) - 20
    from kl_internal.state_versions as version
    where version.state_id = p_state_id;
$$;

-- The masked values of the stored resources, which a scoped plan may lack. A slice gets only its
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
        select block.config_path, (select kl_internal.recent_since(p_state_id)) as since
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
        jsonb_build_object('attributes', attributes.clear), content.type, content.marks
    ))
    from marked as block
    cross join kl_internal.instances_of(p_state_id, block.config_path, block.since) as instance
    cross join lateral kl_internal.content_of(p_state_id, instance.id) as content
    cross join kl_internal.untyped_attributes(content.document) as attributes (clear)
    where instance.path <@ (select (kl_internal.find_slice(p_state_id, p_slice)).writes);
$$;

-- The masked values of one object.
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
                case
                    when field.key in ('value', 'plaintext_value') then coalesce(
                        p_clear ->> 'name', p_clear ->> 'secret_name', p_clear ->> 'key', p_name
                    )
                    else field.key
                end,
                p_clear -> field.key, field.value
            )
            from jsonb_each(p_shown) as field
            where field.value <> p_clear -> field.key;
    elsif jsonb_typeof(p_shown) = 'string' and p_shown <> p_clear then  -- JSON with masked fields
        return query select kl_internal.named_secrets(
            p_name, kl_internal.decoded(p_clear), nullif(kl_internal.decoded(p_shown), p_shown)
        );
    elsif jsonb_typeof(p_shown) = 'array' then
        return query
            select kl_internal.named_secrets(p_name, p_clear -> element.no, p_shown -> element.no)
            from generate_series(0, jsonb_array_length(p_shown) - 1) as element (no);
    end if;
end;
$$;
