-- Before an undo or a rollback restores an old "content" (a row of kl_internal.objects), find where
-- the same cloud object is managed now. If this repair gave the object a second address, the next
-- apply would destroy it through the address that the configuration lacks.

-- Pair each object row of p_ids (old_id) with itself, and with each row (id) that added the same
-- cloud object to the state again after a removal. Rows are matched by unique cloud ID, or else by
-- ARN, attributes or address, because a re-added object may have no link to its previous row, so
-- that later_contents can miss it.
create or replace function kl_internal.reappearances(p_state_id uuid, p_ids bigint[])
returns table (old_id bigint, id bigint)
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with old as materialized (
        select object.id, object.closed_no
        from unnest(p_ids) as given (id)
        cross join lateral kl_internal.object_of(p_state_id, given.id) as object
    ),
    returned as materialized (
        select written.id
        from (
            select object.id
            from kl_internal.objects as object
            where object.state_id = p_state_id
                and object.opened_no > (select min(old.closed_no) from old)
            order by object.opened_no
            offset 0  -- forces an index scan by version, instead of reading all objects
        ) as written
        left join lateral kl_internal.link_to(p_state_id, written.id) as link on true
        where link.previous_id is null or link.relation in ('restored', 'successor')
    ),
    same_objects as (
        select
            array_agg(object.id) filter (where object.id in (select old.id from old)) as old_ids,
            array_agg(object.id) filter (where object.id in (table returned)) as ids
        from kl_internal.identities_of(p_state_id, p_ids || array(table returned)) as object
        where object.mode = 'managed' and exists (select from returned)
        group by object.kind,
            coalesce(object.unique_id, object.arn, object.document ->> 'attributes', object.path)
    )
    select old.id, old.id from old
    union
    select earlier.id, later.id
    from same_objects as same
    cross join lateral unnest(same.old_ids) as earlier (id)
    cross join lateral unnest(same.ids) as later (id);
$$;

-- The other addresses at which this state now manages the cloud objects of the old rows p_restored.
-- The rows p_closed, which the repair removes, do not count. All current rows written since the
-- first of p_restored was replaced or removed are compared. Older rows are looked up in
-- resource_cache, so that the cost does not grow with the state.
create or replace function kl_internal.second_addresses(
    p_state_id uuid,
    p_restored bigint[],
    p_closed   bigint[]
)
returns table (address text, other_address text, actor text)
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with restored as materialized (
        select old.*, object.closed_no, ending.created_at as closed_at
        from kl_internal.identities_of(p_state_id, p_restored) as old
        cross join lateral kl_internal.object_of(p_state_id, old.id) as object
        cross join lateral kl_internal.version_of(p_state_id, object.closed_no) as ending
        -- Skip an object that is still at its old address, because restoring it cannot give it a
        -- second address.
        where old.mode = 'managed' and not exists (
            select
            from kl_internal.open_object(p_state_id, old.path) as present
            cross join lateral kl_internal.object_identity(p_state_id, present.id) as same
            where coalesce(same.unique_id, same.object_id) = coalesce(old.unique_id, old.object_id)
        )
    ),
    candidates as (
        select written.id
        from (
            select object.id, object.closed_no
            from kl_internal.objects as object
            where object.state_id = p_state_id
                and object.opened_no >= (select min(restored.closed_no) from restored)
            order by object.opened_no
            offset 0  -- forces an index scan by version, instead of reading all current objects
        ) as written
        where written.closed_no is null
        union
        select cached.id
        from restored
        cross join lateral (
            select cached.state_id, cached.id
            from kl_internal.resource_cache as cached
            where cached.resource_id = restored.document #>> '{attributes,id}'
                and (restored.unique_id = restored.object_id or restored.arn is not null)
            offset 0  -- forces an index lookup by ID, instead of reading the whole state
        ) as cached
        where cached.state_id = p_state_id
        except
        select unnest(p_closed)
    )
    select restored.address, other.address, version.actor
    from restored
    join kl_internal.identities_of(p_state_id, array(table candidates)) as other
        on other.kind = restored.kind
        and coalesce(other.unique_id, other.parent || '/' || other.object_id)
            = coalesce(restored.unique_id, restored.parent || '/' || restored.object_id)
    cross join lateral kl_internal.object_of(p_state_id, other.id) as object
    cross join lateral kl_internal.version_of(p_state_id, object.opened_no) as version
    where object.closed_no is null and other.address <> restored.address
        and (other.creation_mark <> restored.creation_mark) is not true
        and coalesce(
            other.unique_id = restored.unique_id, other.arn = restored.arn,
            -- Without a unique ID or an ARN, only the names match. Different objects can share a
            -- name, so require the same provider configuration, and that the two never coexisted.
            other.provider = restored.provider and other.first_seen_at >= restored.closed_at
        );
$$;

-- Return warnings for the objects with the row IDs p_restored that this state no longer has, and
-- that were moved to another state, or that another state manages.
create or replace function kl_internal.warn_of_other_states(p_state_id uuid, p_restored bigint[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with absent as materialized (
        select old.id, old.address
        from unnest(p_restored) as restored (id)
        cross join lateral kl_internal.object_of(p_state_id, restored.id) as old
        where not exists (
            select
            from kl_internal.later_contents(p_state_id, old.id) as later
            where later.closed_no is null
        )
    ),
    places (address, state, other_address) as (
        select absent.address, move.other_state, move.to_address
        from absent
        cross join lateral kl_internal.later_contents(p_state_id, absent.id) as later
        cross join lateral kl_internal.moves_from(p_state_id, later.address) as move
        where move.version_no = later.closed_no and move.other_state is not null
        union
        select old.address, kl_internal.short_name(state), other.address
        from kl_internal.identities_of(p_state_id, array(select absent.id from absent)) as old
        cross join lateral (
            select cached.state_id, cached.id
            from kl_internal.identifier_cache as cached
            where cached.identifier in (old.unique_id, old.object_id, old.arn)
                and cached.role = 'own'
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as cached
        join kl_internal.states as state on state.id = cached.state_id
        cross join lateral kl_internal.object_of(cached.state_id, cached.id) as other
        cross join lateral kl_internal.object_identity(cached.state_id, cached.id) as identity
        where old.mode = 'managed' and identity.kind = old.kind and other.closed_no is null
            and state.id <> p_state_id and state.deleted_at is null
            and kl_internal.may('state:read', state.environment_id, state.name)
    )
    select array(
        select format(
            'the state %s may also manage %s; keep each object in only one state', place.state,
            kl_internal.name_some(array_agg(place.address || ' as ' || place.other_address))
        )
        from places as place
        group by place.state
        order by place.state
    );
$$;
