-- The rule: some resources echo values that other resources manage. If the dependents of a changed
-- object (its parent) explain the whole change, the drift gets the kind "computed". This file finds
-- the dependents, and is_echo.sql compares their values.
--
-- Example: an apply adds an aws_security_group_rule. The next refresh finds one more ingress rule
-- in the aws_security_group. The rule depends on the group and holds its ID, so that is an echo.

-- All open drift is considered, since a dependent may be imported later.
create or replace function kl_internal.explain_drift(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate the row count
set jit = off
as $$
    with changed as materialized (
        select
            drift.id, drift.before_id, coalesce(drift.reported_id, drift.after_id) as after_id,
            block.config_path
        from kl_internal.drift as drift
        cross join lateral kl_internal.object_of(p_state_id, drift.after_id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where drift.open_state = p_state_id and drift.kind in ('changed', 'ignored')
    ),
    -- The dependency lists that name a changed resource.
    edges as materialized (
        select list.digest, needed.config_path
        from kl_internal.dependency_sets as list
        cross join unnest(list.config_paths) as needed (config_path)
        where list.state_id = p_state_id and exists (select from changed)
            and needed.config_path in (select changed.config_path from changed)
    ),
    parents as materialized (
        select changed.id, changed.before_id, changed.config_path, content.*
        from changed
        cross join lateral kl_internal.echo_candidate(p_state_id, changed.after_id) as content
        where changed.config_path in (select edge.config_path from edges as edge)
    ),
    -- A dependent that has drifted itself counts with its previous values.
    dependents as materialized (
        select object.id, list.config_paths, content.*
        from (
            select edge.digest, array_agg(edge.config_path) from edges as edge group by edge.digest
        ) as list (digest, config_paths)
        cross join lateral (
            select object.id, object.path
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.dependencies = list.digest
                and object.closed_no is null
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as object
        left join lateral (
            select drift.kind, drift.before_id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = object.path
                and drift.after_id = object.id
            offset 0
        ) as drift on true
        cross join lateral kl_internal.echo_candidate(
            p_state_id, case when drift.kind in ('changed', 'ignored')
                then drift.before_id else object.id end
        ) as content
        where drift.kind is distinct from 'deleted'
    ),
    identifiers as materialized (
        select distinct
            parent.id, parent.config_path, parent.type, parent.provider, identifier.value
        from parents as parent
        cross join lateral (values (parent.attributes -> 'id'), (parent.attributes -> 'arn'))
            as identifier (value)
        where not kl_internal.is_empty(identifier.value)
    ),
    -- The attributes (keys) in which a dependent holds the ID or ARN of its parent.
    links as materialized (
        select
            parent.id as parent_id, parent.type, dependent.id as dependent_id,
            array_agg(dependent.key) as keys
        from (
            select
                dependent.id, dependent.type, dependent.provider, dependent.config_paths,
                attribute.key, attribute.value
            from dependents as dependent
            cross join jsonb_each(dependent.attributes) as attribute
            where attribute.key <> 'id'
            offset 0
        ) as dependent
        join identifiers as parent on parent.value = dependent.value
        where parent.config_path = any (dependent.config_paths)
            and parent.provider = dependent.provider and parent.type <> dependent.type
        group by parent.id, parent.type, dependent.id
    ),
    -- Each parent with the other attributes of all the dependents that belong to it.
    families as materialized (
        select
            link.parent_id, array_agg(dependent.type order by dependent.id) as types,
            array_agg(
                -- A parent reports a second reference to itself as "self".
                dependent.attributes - link.keys
                    || case
                        when cardinality(link.keys) > 1 then '{"self": true}' else '{}'
                    end::jsonb
                order by dependent.id
            ) as members
        from links as link
        join dependents as dependent on dependent.id = link.dependent_id
        where kl_internal.names_owner(dependent.attributes, link.keys, link.type)
        group by link.parent_id
    )
    update kl_internal.drift as drift
    set kind = 'computed'
    where drift.state_id = p_state_id and drift.id = any (array(
        select parent.id
        from parents as parent
        join families as family on family.parent_id = parent.id
        cross join lateral kl_internal.echo_candidate(p_state_id, parent.before_id) as baseline
        where kl_internal.is_echo(
            baseline.attributes, parent.attributes, parent.type,
            kl_internal.type_block(p_state_id, parent.type, parent.provider), family.types,
            family.members
        )
    ));
$$;

-- Whether one of the attributes p_keys names the object that a dependent belongs to. Beside
-- security_group_id, source_security_group_id does not.
create or replace function kl_internal.names_owner(p_attributes jsonb, p_keys text[], p_type text)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from unnest(p_keys) as link (key)
        where (
            link.key ~ '(_id|_arn|^arn)$'
            or kl_internal.name_words(link.key) && kl_internal.name_words(p_type)
        ) and not exists (
            select
            from jsonb_object_keys(p_attributes - '{id,arn,name}'::text[]) as other (key)
            where right(link.key, length(other.key) + 1) = '_' || other.key
        )
    );
$$;

-- A managed object that is small enough to compare under the state's row lock. Inlined.
create or replace function kl_internal.echo_candidate(p_state_id uuid, p_id bigint)
returns table (type text, provider text, attributes jsonb)
language sql stable rows 1
as $$
    select candidate.*
    from (
        select
            block.type, coalesce(object.provider, block.provider),
            kl_internal.projected(object.body) -> 'attributes'
        from kl_internal.object_of(p_state_id, p_id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
        where block.mode = 'managed' and object.deposed is null
            and octet_length(object.body::text) <= 262144
        offset 0
    ) as candidate (type, provider, attributes)
    where jsonb_typeof(candidate.attributes) = 'object';
$$;

-- Forces an index lookup, whatever the row estimates. Inlined.
create or replace function kl_internal.object_of(p_state_id uuid, p_id bigint)
returns setof kl_internal.objects
language sql stable rows 1
as $$
    select object.*
    from kl_internal.objects as object
    where object.state_id = p_state_id and object.id = p_id offset 0;
$$;
