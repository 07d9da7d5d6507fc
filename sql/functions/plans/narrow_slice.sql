create or replace function kl.narrow_slice(
    p_state  text,
    p_slice  text,
    p_writes text[],
    p_reads  text[],
    p_edges  jsonb default null
)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, true, 'state:read');
    v_slice kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
    v_all   text[] := v_slice.writes || v_slice.reads || v_slice.seen;
    v_fresh boolean;
begin
    if v_slice.narrower is null and (v_slice.writes, v_slice.reads) = (p_writes, p_reads) then
        -- The request is a retry: narrower, the principal that may narrow the slice, is null after
        -- the first call. The result of that call was not stored, so report the plan as stale.
        return false;
    end if;
    -- Refuse if the caller is not the slice's creator, the slice is locked, or an address is
    -- outside its blocks. This function needs only state:read. Without these checks, a read-only
    -- caller could narrow a colleague's slice, and so make the colleague's apply drop its changes.
    if v_slice.narrower is distinct from (kl_internal.caller()).principal or exists (
        select from kl_internal.reservations as r
        where r.state_id = v_state.id and r.slice = p_slice and not r.waits
    ) or exists (
        select kl_internal.config_path(given.address)
        from unnest(p_writes || p_reads) as given (address)
        except
        select kl_internal.config_path(own.address) from unnest(v_all) as own (address)
    ) then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = 'the slice of a plan can be narrowed only once, by its creator, while it is '
                'unlocked, and to addresses that it contains';
    end if;
    v_fresh := (kl_internal.slice_head(v_state.id, v_state.version_no, p_slice)).serial
        = v_slice.serial;
    update kl_internal.slices as s
    set writes = p_writes, reads = p_reads, narrower = null,
        seen = array(select unnest(v_all) except select unnest(p_writes || p_reads))
    where s.state_id = v_state.id and s.name = p_slice;
    if p_edges is not null then
        update kl_internal.slices as slice
        set unread_keys = kl_internal.find_unread_keys(v_state.id, p_writes, p_edges),
            key_reads = kl_internal.direct_reads(p_writes, p_edges)
        where slice.state_id = v_state.id and slice.name = p_slice;
    end if;
    return v_fresh
        and (kl_internal.slice_head(v_state.id, v_state.version_no, p_slice)).serial
            = v_slice.serial;
end;
$$;

comment on function kl.narrow_slice(text, text, text[], text[], jsonb) is
'Narrow the slice of a finished plan, so that it reserves only the plan''s changes and their
dependencies.

p_writes may name single instances of the slice''s blocks. p_reads may name a block in one module
instance, such as module.m["a"].x.y: the objects in module.m["a"] then need no lock on x.y in other
instances of the module. p_edges lists the dependencies in the configuration, in the format of
kl.dependency_closure. If it is given, the lock reserves only those instances of a stored dependency
that p_writes depends on, directly or indirectly. The slice''s other objects stay visible to
Terraform.
Returns false if the request is repeated, or if an object that the slice reserves, before or after
narrowing, has changed since the slice was created. The plan must then be discarded.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206.
Tags: private, repeatable.';

-- Return the address ranges of the instances that p_writes does not depend on, within the blocks
-- and modules that it does depend on. For example, if p_writes reads only x.y["a"], the result
-- covers every other key of x.y. p_edges: as for kl.dependency_closure.
create or replace function kl_internal.find_unread_keys(
    p_state_id uuid,
    p_writes   text[],
    p_edges    jsonb
)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with needed as (select * from kl_internal.follow_edges(p_state_id, p_writes, p_edges))
    select kl_internal.paths_below(array(select needed.address from needed))
        - kl_internal.instance_paths(p_state_id, array(
            select unnest(coalesce(needed.instances, array[needed.address])) from needed
        ));
$$;

-- Return the addresses that each instance in p_writes reads, as {INSTANCE: {DEPENDENCY:
-- addresses}}. This follows intermediate values that are not objects, which p_edges names "the
-- value of ...", but not the dependencies of other objects. new_dependents.sql uses the result.
create or replace function kl_internal.direct_reads(p_writes text[], p_edges jsonb)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_needs constant jsonb := kl_internal.needs_by_block(p_edges);
    v_reads constant jsonb := kl_internal.reads_by_instance(p_edges);
begin
    return (
        with recursive readers (origin, instance) as (
            select written.instance, written.instance
            from unnest(p_writes) as given (address)
            cross join coalesce(kl_internal.first_instance(given.address), given.address)
                as written (instance)
            union
            select readers.origin, dependency.name
            from readers
            cross join jsonb_object_keys(v_needs -> split_part(readers.instance, '[', 1))
                as dependency (name)
            where starts_with(dependency.name, 'the value of ')
        ),
        by_dependency as (
            select
                readers.origin, dependency.name,
                array_remove(array_agg(distinct target.address), null) as addresses
            from readers
            cross join jsonb_object_keys(v_needs -> split_part(readers.instance, '[', 1))
                as dependency (name)
            left join lateral jsonb_array_elements_text(coalesce(
                v_reads -> readers.instance -> dependency.name, jsonb_build_array(dependency.name)
            )) as target (address) on true
            where not starts_with(dependency.name, 'the value of ')
            group by readers.origin, dependency.name
        )
        select jsonb_object_agg(instance.origin, instance.reads)
        from (
            select listed.origin, jsonb_object_agg(listed.name, listed.addresses) as reads
            from by_dependency as listed
            group by listed.origin
        ) as instance
    );
end;
$$;
