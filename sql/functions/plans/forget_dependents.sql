-- An object can take others with it when it is destroyed, as a database takes its schemas. If it is
-- replaced under the same name, no stored value of those dependents changes, so their receipts
-- still match. Only a provider can tell whether they exist, so the proof that one has read them
-- (unconfirmed_objects.sql, unread_objects.sql) must end.

create or replace function kl.forget_dependents(
    p_state     text,
    p_addresses text[],
    p_slice     text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:write', p_slice)).id;
    v_readers  constant uuid[] := kl_internal.downstream_states(v_state_id);
    v_affected uuid;
begin
    -- forget_readings locks a row for each state, so a fixed order prevents a deadlock.
    for v_affected in
        select distinct affected.id
        from unnest(v_readers || v_state_id) as affected (id)
        order by affected.id
    loop
        if v_affected = any (v_readers) then
            perform kl_internal.forget_all_readings(v_affected);
        else
            perform kl_internal.forget_readings(
                v_affected, kl_internal.exposed_dependents(v_affected, p_addresses)
            );
        end if;
    end loop;
end;
$$;

comment on function kl.forget_dependents(text, text[], text) is
'Make kl plan -changed refresh the objects that an apply may destroy along with those of its plan.

They are the dependents of the objects at p_addresses, and all objects of the states that read this
state, directly or through other states. The caller needs no permission for those states, and learns
nothing about them. p_slice: the slice in the root module''s backend address.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- A reader may be in another database. So after kl.forget_dependents has checked the caller, the
-- server calls this in all databases, and again with the new names, until there are none
-- (pyengine/store/calls.py). It trusts p_names, so kl.call must not offer it.
create or replace function kl.forget_readers(p_names text[])
returns text[]
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_readers constant uuid[] := array(
        select distinct upstream.state_id
        from kl_internal.upstreams as upstream
        where upstream.place || upstream.name = any (p_names)
        order by upstream.state_id  -- the order of the locks, as in kl.forget_dependents
    );
begin
    perform kl_internal.forget_all_readings(reader.id) from unnest(v_readers) as reader (id);
    return array(
        select spelled.name
        from kl_internal.states as state
        join kl_internal.environments as environment on environment.id = state.environment_id
        join kl_internal.workspaces as workspace on workspace.id = environment.workspace_id
        cross join lateral (
            select array[
                workspace.public_id || '/' || environment.public_id || '/' || state.name,
                case when environment.is_default then state.name end
            ]
        ) as own (names)
        cross join unnest(array_remove(own.names, null)) as spelled (name)
        where state.id = any (v_readers) or own.names && p_names
    );
end;
$$;

comment on function kl.forget_readers(text[]) is
'Make kl plan -changed refresh the direct readers of some states (called by the server).

Returns all names of those readers, and of the states in p_names that are in this database. A state
of the default environment has two names.
Tags: private, direct.';

-- End the proof that providers have read any object of a state.
create or replace function kl_internal.forget_all_readings(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.forget_readings(p_state_id, array(
        select distinct kl_internal.path_address(owner.config_path)
        from kl_internal.blocks as owner
        where owner.state_id = p_state_id and kl_internal.has_real_objects(owner)
    ));
$$;

-- Return the states that read a state, directly or through others. That includes the state itself
-- if one of its slices reads another.
create or replace function kl_internal.downstream_states(p_state_id uuid)
returns uuid[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive reached (id) as (
        select reader.reader_id
        from kl_internal.readers as reader
        where reader.upstream_id = p_state_id
        union
        select reader.reader_id
        from reached
        join kl_internal.readers as reader on reader.upstream_id = reached.id
    )
    select array(select reached.id from reached);
$$;

-- Return the addresses of the real objects that depend on the objects at p_addresses, directly or
-- through others. A stored dependency has no instance keys, so it counts for all instances. The
-- exception is within a module call, whose instances cannot depend on one another.
create or replace function kl_internal.exposed_dependents(p_state_id uuid, p_addresses text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with recursive destroyed as materialized (
        select
            kl_internal.config_path(given.address) as config_path, keyed.instance,
            -- The outermost module call or block with keys, or '' if there is none.
            coalesce(split_part(keyed.instance, '[', 1), '') as unit
        from unnest(p_addresses) as given (address)
        cross join lateral kl_internal.first_instance(given.address) as keyed (instance)
    ),
    edges as materialized (
        select distinct
            owner.config_path as dependent,
            unnest(kl_internal.stored_dependencies(p_state_id, used.dependencies)) as dependency
        from (
            select distinct object.block, object.dependencies
            from kl_internal.objects as object
            where object.state_id = p_state_id and object.closed_no is null
                and object.dependencies is not null
        ) as used
        cross join lateral kl_internal.block_of(p_state_id, used.block) as owner
    ),
    reached (unit, config_path) as (
        select destroyed.unit, edge.dependent
        from destroyed
        join edges as edge on edge.dependency = destroyed.config_path collate "C"
        union
        select reached.unit, edge.dependent
        from reached
        join edges as edge on edge.dependency = reached.config_path collate "C"
    )
    select array(
        select distinct object.address
        from reached
        join kl_internal.blocks as owner
            on owner.state_id = p_state_id and owner.config_path = reached.config_path
        join kl_internal.objects as object
            on object.state_id = p_state_id and object.block = owner.digest
        where object.closed_no is null and kl_internal.has_real_objects(owner) and (
            not starts_with(object.address, reached.unit || '[')
            or kl_internal.first_instance(object.address)
                in (select destroyed.instance from destroyed)
        )
    );
$$;
