-- In this file, a "slice" is the set of objects that one request reads. It is unrelated to the
-- named slices of kl.create_slice, which only the parameter p_slice refers to.
create or replace function kl.fetch_slice(
    p_state       text,
    p_addresses   text[] default '{}',
    p_outputs     text[] default '{}',
    p_base_serial numeric default null,
    p_version_id  uuid default null,
    p_format      text default 'native',
    p_slice       text default ''
)
returns json
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:read');
    v_current kl_internal.state_versions%rowtype := kl_internal.current_version(v_state.id);
    v_paths   kl_internal.paths;
begin
    perform kl_internal.refuse_encrypted(v_current);
    perform kl_internal.require_permanent_slice(v_state.id, p_slice);
    perform kl_internal.require_addresses(p_addresses, '/addresses/%s', false);
    perform kl_internal.limit_addresses(cardinality(p_outputs), '/outputs');
    if p_format not in ('native', 'terraform-state') then
        raise exception using
            errcode = 'KL001', message = 'invalid format: use "native" or "terraform-state"',
            detail = json_build_object('pointer', '/format');
    end if;
    if p_base_serial is not null or p_version_id is not null then
        perform kl_internal.require_current(
            kl_internal.find_base(v_current, p_base_serial, p_version_id), v_current, p_addresses,
            p_outputs
        );
    end if;
    v_paths := kl_internal.require_instances(v_state.id, p_addresses) + case
        when '*' = any (p_outputs) then kl_internal.paths_below('{output}')
        else kl_internal.paths_below(array(select 'output.' || unnest(p_outputs)))
    end;

    if p_format = 'terraform-state' then
        return (
            kl_internal.document_start(v_current, v_current.serial, v_current.lineage, v_paths)
            || coalesce(p.resources, '') || ']}'
        )::json
        from kl_internal.resources_page(v_state.id, v_current.version_no, v_paths, null) as p;
    end if;
    return json_build_object(
        'state', kl_internal.full_name(v_state.id), 'state_id', v_state.id,
        'lineage', v_current.lineage, 'serial', v_current.serial, 'version_id', v_current.id,
        'slice', json_build_object(
            'resources', kl_internal.slice_resources(v_state.id, v_paths),
            'outputs', kl_internal.slice_outputs(v_state.id, v_paths),
            'metadata', json_build_object('terraform_version', v_current.terraform_version)
        )
    );
end;
$$;

comment on function kl.fetch_slice(text, text[], text[], numeric, uuid, text, text) is
'Read selected instances and outputs of a state, with all their fields. Nothing is masked.

p_addresses: exact instance addresses, so a.b does not include a.b[0]. p_outputs: names, or "*" for
all. p_base_serial, p_version_id: the version that the client knows already. It is an error if a
requested object has changed since. p_format: "native", or "terraform-state" for a state document.
p_slice: a permanent slice that must exist. It does not limit the result.
Raises: KL001, KL002, KL004, KL101, KL102, KL201, KL202, KL205, KL206, KL302, KL402.
Tags: public.';

-- Return the paths of the current objects at exactly these addresses: a.b does not match a.b[0].
-- Raises: KL402 if an address has no object.
create or replace function kl_internal.require_instances(p_state_id uuid, p_addresses text[])
returns kl_internal.paths
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths   text[];
    v_found   text[];
    v_missing text[];
begin
    select array_agg(o.path), array_agg(o.address) into v_paths, v_found
    from kl_internal.objects_below(p_state_id, p_addresses) as o
    where o.address = o.name;
    v_missing := array(select unnest(p_addresses) except select unnest(v_found) order by 1);
    if v_missing <> '{}' then
        raise exception using
            errcode = 'KL402', message = format('the state does not have %s', v_missing[1]),
            detail = json_build_object('missing', v_missing);
    end if;
    return kl_internal.exact_paths(v_paths);
end;
$$;

-- Check that no requested object has changed since p_base, the version that the client has read.
-- Raises: KL302.
create or replace function kl_internal.require_current(
    p_base      kl_internal.state_versions,
    p_current   kl_internal.state_versions,
    p_addresses text[],
    p_outputs   text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_versions bigint[] := array(
        select generate_series(p_base.version_no + 1, p_current.version_no)
    );
    v_changed  text[];
begin
    v_changed := array(
        select distinct o.address
        from kl_internal.touched_objects(p_base.state_id, v_versions) as o
        where o.address in (
                select unnest(p_addresses) union all select 'output.' || unnest(p_outputs)
            )
            or '*' = any (p_outputs) and starts_with(o.address, 'output.')
        order by 1
    );
    if v_changed <> '{}' then
        perform kl_internal.raise_stale(p_base, p_current, v_changed);
    end if;
end;
$$;

-- The response's array "resources". Each element is one instance, with its deposed objects.
create or replace function kl_internal.slice_resources(p_state_id uuid, p_paths kl_internal.paths)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select ('[' || coalesce(string_agg(i.text, ',' order by i.path), '') || ']')::json
    from (
        select
            min(o.path) as path,
            '{"address":' || to_json(o.address)::text || ',"mode":' || to_json(min(b.mode))::text
                || ',"type":' || to_json(min(b.type))::text
                || ',"name":' || to_json(min(b.name))::text
                || ',"module":' || coalesce(to_json(min(b.module))::text, 'null')
                || ',"index_key":' || coalesce(min(o.index_key), 'null')
                || coalesce(',' || string_agg(m.members, '') filter (where o.deposed is null), '')
                || ',"deposed_objects":[' || coalesce(
                    string_agg(
                        '{"deposed_key":' || to_json(o.deposed)::text || ',' || m.members || '}',
                        ','
                    ) filter (where o.deposed is not null), ''
                ) || ']}' as text
        from kl_internal.open_objects(
            p_state_id, p_paths - kl_internal.paths_below('{output}')
        ) as o
        cross join lateral kl_internal.block_of(o.state_id, o.block) as b
        cross join lateral kl_internal.object_members(o, b) as m
        group by o.address
    ) as i;
$$;

-- Return the JSON fields of one object, without the enclosing braces. They are assembled as text,
-- because PostgreSQL cannot parse a body (the object's stored JSON) that contains \u0000. The
-- pattern that renames "attributes" to "attributes_json" matches only at the start of the body,
-- where "attributes" precedes all fields that may hold arbitrary content. Inlined.
create or replace function kl_internal.object_members(
    p_object kl_internal.objects,
    p_block  kl_internal.blocks
)
returns table (members text)
language sql stable
as $$
    select concat(
        '"provider":', coalesce(to_json(p.parts[2])::text, 'null'), ',"provider_config":',
        json_build_object('address', a.provider, 'alias', p.parts[3], 'module', p.parts[1]),
        ',"attributes_hash":"sha256:',
        encode(sha256(convert_to(p_object.body::text, 'UTF8')), 'hex'),
        '","resource_version":', p_object.opened_no, ',"version_id":"', v.id,
        '","dependencies":', coalesce(d.dependencies::text, '[]'),
        ',"depends_on":' || d.depends_on::text, ',',
        case when not starts_with(b.text, '"status":') then '"status":null,' end,
        case
            when strpos(b.text, '"create_before_destroy":') = 0
                or not kl_internal.projected(p_object.body) ? 'create_before_destroy'
                then '"create_before_destroy":false,'
        end,
        case
            when strpos(b.text, '"private":') = 0
                or not kl_internal.projected(p_object.body) ? 'private' then '"private":null,'
        end,
        case when b.text ~ b.pattern then '' else '"attributes_json":{},' end,
        regexp_replace(b.text, b.pattern, '\1"attributes_json":')
    )
    from (select coalesce(p_object.provider, p_block.provider)) as a (provider)
    cross join lateral (
        select
            right(left(p_object.body::text, -1), -1),
            '^((?:"status":[^,{]*,)?(?:"schema_version":[^,{]*,)?)"attributes":'
    ) as b (text, pattern)
    cross join lateral regexp_match(
        a.provider, '^(?:(.*)\.)?provider\["([^"]*)"\](?:\.(.*))?$'
    ) as p (parts)
    join kl_internal.state_versions as v
        on v.state_id = p_object.state_id and v.version_no = p_object.opened_no
    left join kl_internal.dependency_sets as d
        on d.state_id = p_object.state_id and d.digest = p_object.dependencies;
$$;

create or replace function kl_internal.slice_outputs(p_state_id uuid, p_paths kl_internal.paths)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select ('[' || coalesce(string_agg(
        '{"name":' || to_json(b.name)::text || ',"resource_version":' || o.opened_no || ','
            || right(o.body::text, -1),
        ',' order by o.path
    ), '') || ']')::json
    from kl_internal.open_objects(p_state_id, p_paths * kl_internal.paths_below('{output}')) as o
    join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block;
$$;
