create or replace view kl.resource_references
with (security_barrier)
as
select
    link.state_id, link.state_name, link.address, link.attribute, link.used_state_id,
    link.used_state_name, link.used_address, link.used_type, link.identifier
from (
    select found.*
    from kl_internal.object_links(null, '{uses}', p_with_defaults => true) as found
    union all
    select 'uses', named.* from kl.name_references as named
) as link;

comment on view kl.resource_references is
'One row for each attribute that contains the identifier of another managed object, in any state.

A bare name counts within one state and provider configuration, if it is the other object''s id or
name, and the argument''s name contains the last word of that object''s type. For example, QueueName
can refer to an aws_sqs_queue. Secrets are not matched, but hidden words are.

A query reads all states, whatever its filter. kl.object_users finds one state''s users faster.';
comment on column kl.resource_references.state_id is
'The state of the object that has the attribute.';
comment on column kl.resource_references.state_name is
'The name of the state of the object that has the attribute.';
comment on column kl.resource_references.address is
'The object that has the attribute. It can be a data source.';
comment on column kl.resource_references.attribute is
'The path of the attribute, such as vpc_config[0].subnet_ids[1].';
comment on column kl.resource_references.used_state_id is
'The state that manages the used object. It can be the same state.';
comment on column kl.resource_references.used_state_name is
'The name of the state that manages the used object.';
comment on column kl.resource_references.used_address is
'The address of the used object.';
comment on column kl.resource_references.used_type is
'The resource type of the used object.';
comment on column kl.resource_references.identifier is
'The ID, ARN or resource path that links the two, as in kl.resource_identifiers, or the name.';

create or replace view kl.duplicate_resources
with (security_barrier)
as
select
    link.state_id, link.state_name, link.address, link.used_type as type, link.identifier,
    link.used_state_id as other_state_id, link.used_state_name as other_state_name,
    link.used_address as other_address
from kl_internal.object_links(
    kl_internal.shared_identifiers(), '{manages}', p_with_defaults => true
) as link
-- The EXISTS only makes the view depend on kl.states. That keeps it out of kl_internal.state_views,
-- the list of views that get the rows of other databases added. The links already include those
-- rows.
where exists (select from kl.states as state);

comment on view kl.duplicate_resources is
'The objects that several states manage, with the same type and identifier.

Each pair has two rows, one for each direction. Synonyms such as aws_alb and aws_lb are one type.
A query reads all states, whatever its filter. kl.object_users checks one state faster.';

-- The identifiers that objects in more than one state have as their own, or are the policy of. Only
-- these can be duplicates, and finding them is much faster than linking all objects. Google paths
-- are compared without their project, which has two spellings.
create or replace function kl_internal.shared_identifiers()
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner would look up the state of each identifier
as $$
begin
    return array(
        with claimed as (
            select found.identifier, min(found.state_id::text collate "C") over same
                <> max(found.state_id::text collate "C") over same as is_shared
            from kl.resource_identifiers as found
            where found.role <> 'mention'
            window same as (partition by coalesce(
                kl_internal.in_google_project(found.identifier, ''), found.identifier
            ))
        )
        select distinct claimed.identifier from claimed where claimed.is_shared
    );
end;
$$;

-- The pairs of objects that share one of p_identifiers, or any identifier if that is null. relation
-- is 'uses' for a reference, and 'manages' for a duplicate. The rows include the state names,
-- because the planner cannot estimate a join with this result, and would read all states for each
-- link. p_relations: the relations to find. p_with_defaults: an aws_default_* resource counts as
-- the owner of its ID.
create or replace function kl_internal.object_links(
    p_identifiers   text[],
    p_relations     text[] default '{uses, manages}',
    p_with_defaults boolean default false
)
returns table (
    relation text, state_id uuid, state_name text, address text, attribute text,
    used_state_id uuid, used_state_name text, used_address text, used_type text, identifier text
)
language plpgsql stable rows 10000 security definer
set search_path = pg_catalog, pg_temp
-- The planner expects one row in "owners", and with a nested loop would compare all pairs.
set enable_nestloop = off
set enable_sort = off  -- it would also sort all links to group them
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_project_ids constant jsonb := case
        when p_identifiers is null then kl_internal.google_project_ids()
    end;
begin
    return query
    with found as materialized (
        select
            f.state_id, f.state_name, f.address, f.mode, f.type, f.attribute, f.role,
            f.identifier collate "C"
        from (
            select * from kl_internal.spelled_identifiers(v_project_ids, null)
            where p_identifiers is null
            union all
            select * from kl_internal.identifier_occurrences(p_identifiers)
            where p_identifiers is not null
        ) as f
    ),
    -- The identifiers that objects have as their own, or are the policy of. The users of an
    -- aws_default_* resource appear in kl.resource_references, but not in kl.object_users, whose
    -- result can stop an apply: destroying such a resource only removes it from the state. It never
    -- counts as a duplicate.
    claims as (
        select
            f.identifier, f.state_id, f.state_name, f.address, f.type,
            case f.role when 'mention' then 'own' else f.role end as role,
            kl_internal.object_kind(f.type) as kind, f.role = 'mention' as is_default
        from found as f
        where f.role <> 'mention' or p_with_defaults and f.type ^@ 'aws_default_'
            and f.mode = 'managed' and f.attribute in ('id', 'arn')
    ),
    -- Choose the kind (the type, with synonyms merged by object_kind) that owns each identifier. If
    -- several kinds have it as their own, the shortest name wins, and the others count as settings
    -- attached to that object. Google paths are the exception (is_ambiguous): different services
    -- use the same paths, so each kind is an owner, and a mention could mean any of them.
    ranked as (
        select
            f.*, first_value(case f.role when 'own' then f.kind end) over rivals as owner_kind,
            starts_with(f.identifier, 'projects/') and (
                min(f.kind) filter (where f.role = 'own') over rivals
                    <> max(f.kind) filter (where f.role = 'own') over rivals
                or f.identifier ~ '^projects/[^/]+/(?:locations/[^/]+/)?(?:instances|jobs)/[^/]+$'
            ) as is_ambiguous
        from claims as f
        window rivals as (
            partition by f.identifier
            order by f.role <> 'own', octet_length(f.kind), f.kind
            rows between unbounded preceding and unbounded following
        )
    ),
    -- The objects that own each identifier, or are the policy of its object. The final query pairs
    -- an owner with the objects that mention it ('uses'), and with the owners of the same kind in
    -- other states ('manages').
    owners as materialized (
        select
            f.identifier, f.state_id, f.state_name, f.address, f.type, f.role, f.is_ambiguous,
            coalesce(f.kind, f.owner_kind, f.type) as kind, f.is_default
        from ranked as f
        where f.role = 'policy' or f.kind is null or f.kind = f.owner_kind or f.is_ambiguous
    ),
    -- The id of a managed object does not count as a reference, because the id of an attachment (a
    -- resource that only configures another object) repeats one of its arguments. The exception is
    -- an Azure child resource whose id is the only attribute that names its parent.
    mentions as (
        select f.identifier, f.state_id, f.state_name, f.address, f.mode, f.type, f.attribute
        from found as f
        where f.attribute <> 'id' or f.mode = 'data'
        union all
        -- An identifier in a hidden word is known only by its digest (hidden_identifiers.sql).
        select own.identifier, f.state_id, f.state_name, f.address, f.mode, f.type, f.attribute
        from found as f
        join owners as own on kl_internal.hidden_identifier(own.identifier) = f.identifier
        where f.identifier ^@ 'hidden:' and own.role = 'own'
        union all
        select f.identifier, f.state_id, f.state_name, f.address, f.mode, f.type, 'id'
        from found as f
        where f.mode = 'managed' and starts_with(f.identifier, '/subscriptions/')
        group by f.identifier, f.state_id, f.state_name, f.address, f.mode, f.type
        having bool_and(f.attribute = 'id' and f.role = 'mention')
    )
    select
        'uses', f.state_id, min(f.state_name), f.address, f.attribute,
        o.state_id, min(o.state_name), o.address, o.type, min(o.identifier)
    from mentions as f
    join owners as o on o.identifier = f.identifier and o.role = 'own'
        and (not o.is_ambiguous or f.mode = 'data' and f.type = o.type)
    where 'uses' = any (p_relations) and not exists (
        select
        from owners as s
        where s.identifier = f.identifier and s.state_id = f.state_id and s.address = f.address
            and s.role = 'own'
    )
    group by f.state_id, f.address, f.attribute, o.state_id, o.address, o.type
    union all
    select
        'manages', f.state_id, min(f.state_name), f.address, null,
        o.state_id, min(o.state_name), o.address, o.type, min(o.identifier)
    from owners as f
    join owners as o on o.identifier = f.identifier and o.kind = f.kind and o.state_id <> f.state_id
    where 'manages' = any (p_relations) and not (f.is_default or o.is_default)
    group by f.state_id, f.address, o.state_id, o.address, o.type;
end;
$$;

-- Look up some identifiers by index. Objects that are not indexed yet are searched.
create or replace function kl_internal.identifier_occurrences(p_identifiers text[])
returns table (
    state_id uuid, state_name text, address text, mode text, type text, attribute text, role text,
    identifier text
)
language plpgsql stable rows 10000
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_custom_plan
set enable_nestloop = on  -- the caller turns it off
as $$
declare
    v_project_ids jsonb;  -- {project number: project ID} for Google projects
    v_searched    text[] := p_identifiers;
begin
    if exists (select from unnest(p_identifiers) as i (path) where starts_with(i.path, 'projects/'))
    then
        v_project_ids := kl_internal.google_project_ids();
        v_searched := p_identifiers || kl_internal.other_google_paths(p_identifiers, v_project_ids);
    end if;
    -- Pass the identifiers to the view, so that it skips unindexed objects that contain none.
    perform set_config(
        'kl.searched', coalesce(kl_internal.searched_forms(v_searched)::text, ''), true
    );
    v_searched := v_searched || array(select kl_internal.hidden_identifier(unnest(v_searched)));
    return query select * from kl_internal.spelled_identifiers(v_project_ids, v_searched);
    perform set_config('kl.searched', '', true);
end;
$$;

-- The rows of kl.resource_identifiers for p_identifiers, or all rows if that is null. That view
-- includes the environments in other databases. In a Google path, a project number of p_project_ids
-- is replaced by the project's ID, so that both spellings match. Inlined.
create or replace function kl_internal.spelled_identifiers(
    p_project_ids jsonb,
    p_identifiers text[]
)
returns table (
    state_id uuid, state_name text, address text, mode text, type text, attribute text, role text,
    identifier text
)
language sql stable
as $$
    select
        found.state_id, found.state_name, found.address, found.mode, found.type, found.attribute,
        found.role,
        coalesce(
            kl_internal.in_google_project(
                found.identifier, p_project_ids ->> split_part(found.identifier, '/', 2)
            ),
            found.identifier
        )
    from kl.resource_identifiers as found
    where p_identifiers is null or found.identifier = any (p_identifiers);
$$;

-- Return {project number: project ID} for the Google projects that visible states manage or look
-- up.
create or replace function kl_internal.google_project_ids()
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
begin
    return (
        select jsonb_object_agg(r.attributes ->> 'number', split_part(r.resource_id, '/', 2))
        from kl_internal.secured_resources as r
        where r.type = 'google_project' and r.resource_id ~ '^projects/[a-z]'
            and r.attributes ->> 'number' ~ '^\d+$'
    );
end;
$$;

-- Return the other spelling of each Google path: with the project's number in place of its ID, or
-- the reverse. p_project_ids: {project number: project ID}.
create or replace function kl_internal.other_google_paths(p_paths text[], p_project_ids jsonb)
returns text[]
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select array_agg(kl_internal.in_google_project(given.path, spelling.other))
    from jsonb_each_text(p_project_ids) as project (number, id)
    cross join lateral (
        values (project.id, project.number), (project.number, project.id)
    ) as spelling (own, other)
    join unnest(p_paths) as given (path) on split_part(given.path, '/', 2) = spelling.own
    where starts_with(given.path, 'projects/');
$$;

-- A Google path with its project replaced. Null for any other identifier. Inlined.
create or replace function kl_internal.in_google_project(p_path text, p_project text)
returns text
language sql immutable parallel safe
as $$
    select case when starts_with(p_path, 'projects/')
        then 'projects/' || p_project || regexp_replace(p_path, '^projects/[^/]+', '')
    end;
$$;
