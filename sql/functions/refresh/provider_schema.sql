create or replace function kl.provider_schema(
    p_source text,
    p_hash   text,
    p_types  text[],
    p_state  text default null
)
returns table (provider jsonb, resources jsonb)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid;
begin
    perform kl_internal.require_permission('state:read');
    if p_state is not null then
        v_state_id := (kl_internal.find_state(p_state, 'state:read')).id;
    end if;
    return query
    select p.provider, (
        select coalesce(jsonb_object_agg(r.type, r.schema), '{}')
        from kl_internal.resource_schemas as r
        where r.source = p.source and r.hash = p.hash and r.type = any (p_types)
    )
    from kl_internal.provider_schemas as p
    where p.source = p_source and p.hash = p_hash
        -- With p_state, ignore a row that lacks the plugin's capability flag
        -- get_provider_schema_optional, so that the refresh fetches the schema again.
        and (p_state is null or p.provider ? 'get_provider_schema_optional');
    if not found then
        return query
        select c.schemas -> '', c.schemas - ''
        from (
            select jsonb_object_agg(s.type, s.schema) as schemas
            from kl_internal.state_schemas as s
            where s.state_id = v_state_id and s.source = p_source and s.hash = p_hash
                and s.type = any (p_types || ''::text)
        ) as c
        where c.schemas ?& p_types;
    end if;
end;
$$;

comment on function kl.provider_schema(text, text, text[], text) is
'Show the cached schema of a provider and of some of its resource types.

p_source: HOST/NAMESPACE/TYPE. p_hash: the hash of the plugin, as in lock files. p_state: fall back
to the schemas cached for this state, if they cover all of p_types. No row: it is not cached.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Caching a schema for all states (p_state is null) needs state:write for the whole installation,
-- because schemas decide what is masked and what counts as drift.
create or replace function kl.cache_provider_schema(
    p_source    text,
    p_hash      text,
    p_provider  jsonb,
    p_resources jsonb,
    p_version   text default null,
    p_state     text default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id     uuid;
    v_types        text[];
    v_marked_types text[];
begin
    if (jsonb_typeof(p_provider), jsonb_typeof(p_resources)) is distinct from ('object', 'object')
    then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'provider and resources must be JSON objects';
    end if;
    if p_state is null then
        perform kl_internal.require_permission('state:write', p_everywhere => true);
        perform kl_internal.block_fillers();
    else
        v_state_id := (kl_internal.lock_state_row(p_state)).id;
    end if;
    -- Most types are the same as in the previous release, or on another platform.
    select array_agg(given.key), array_agg(given.key) filter (where kl_internal.has_new_marks(
        v_state_id, given.key, kl_internal.schema_marks(given.value -> 'block')
    ))
    into v_types, v_marked_types
    from jsonb_each(p_resources) as given
    where kl_internal.changes_type_block(v_state_id, given.key, p_source, given.value -> 'block');

    if p_state is null then
        insert into kl_internal.provider_schemas as p (source, hash, provider, version)
        values (p_source, p_hash, p_provider, p_version)
        on conflict (source, hash) do update
        set provider = excluded.provider, version = excluded.version
        where not p.provider ? 'get_provider_schema_optional';
        insert into kl_internal.resource_schemas (source, hash, type, schema, marks)
        select p_source, p_hash, r.key, r.value, kl_internal.schema_marks(r.value -> 'block')
        from jsonb_each(p_resources) as r
        on conflict (source, hash, type) do nothing;
    else
        insert into kl_internal.state_schemas (state_id, type, source, hash, version, schema, marks)
        select
            v_state_id, r.key, p_source, p_hash, p_version, r.value,
            -- The type '' holds the provider's own schema. It gets no sensitive marks, because
            -- outputs also have the type '', and the marks would apply to them.
            case r.key when '' then '[]' else kl_internal.schema_marks(r.value -> 'block') end
        from jsonb_each(p_resources || jsonb_build_object('', p_provider)) as r
        on conflict (state_id, type, source, hash) do nothing;
    end if;
    if found and v_types is not null then
        perform kl_internal.follow_schemas(v_state_id, v_types, v_marked_types);
    end if;
    if p_state is not null then
        perform kl_internal.classify_findings(v_state_id);
    end if;
end;
$$;

comment on function kl.cache_provider_schema(text, text, jsonb, jsonb, text, text) is
'Cache the schema of a provider plugin for later refreshes.

p_source, p_hash: as for kl.provider_schema. p_provider: the schema of the provider''s own
configuration. p_resources: each resource type with its schema. With p_state, the schemas apply only
to that state.
Without it they apply to all environments, which needs state:write for the whole installation.
Locks: state row, with p_state. Raises: KL001, KL002, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace view kl.provider_schemas
with (security_barrier)
as
select
    p.source, p.version, p.hash, p.provider as provider_schema,
    array(
        select r.type
        from kl_internal.resource_schemas as r
        where r.source = p.source and r.hash = p.hash
        order by r.type
    ) as resource_types,
    p.fetched_at, null::uuid as state_id, null::text as state_name
from kl_internal.provider_schemas as p
where exists (select from kl_internal.readable_places() as r)
union all
select
    p.source, p.version, p.hash, p.schema,
    array(
        select r.type
        from kl_internal.state_schemas as r
        where r.state_id = s.id and r.source = p.source and r.hash = p.hash and r.type <> ''
        order by r.type
    ),
    p.fetched_at, s.id, s.name
from kl_internal.visible_states as s
join kl_internal.state_schemas as p on p.state_id = s.id and p.type = '';

comment on view kl.provider_schemas is
'One row for each provider plugin whose schema a refresh has cached.

state_name is null if all states share the schema. version is null if the client did not send it.';

-- Return the field "block" (the attributes and nested blocks) of the most recently cached schema of
-- a resource type, or null. Both the shared schemas and this state's own are searched.
create or replace function kl_internal.type_block(p_state_id uuid, p_type text, p_provider text)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select c.schema -> 'block'
    from (
        select p.source, p.fetched_at, r.schema
        from kl_internal.provider_schemas as p
        join kl_internal.resource_schemas as r
            on r.source = p.source and r.hash = p.hash and r.type = p_type
        union all
        select s.source, s.fetched_at, s.schema
        from kl_internal.state_schemas as s
        where s.state_id = p_state_id and s.type = p_type
    ) as c
    where kl_internal.common_name(c.source) = kl_internal.provider_source(p_provider)
    order by c.fetched_at desc
    limit 1;
$$;

-- Whether the block p_block of a new schema differs from the result of type_block in one state, or
-- in any state if p_state_id is null. If not, the schema changes neither masks nor diffs.
create or replace function kl_internal.changes_type_block(
    p_state_id uuid,
    p_type     text,
    p_source   text,
    p_block    jsonb
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_block is distinct from kl_internal.type_block(p_state_id, p_type, p_source)
        or p_state_id is null and exists (
            select
            from kl_internal.blocks as block
            join kl_internal.state_schemas as own
                on own.state_id = block.state_id and own.type = p_type
            where block.type = p_type and own.schema -> 'block' <> p_block
        );
$$;
