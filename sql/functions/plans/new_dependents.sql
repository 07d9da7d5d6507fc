create or replace function kl.new_dependents(p_state text, p_slice text)
returns table (address text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read')).id;
begin
    return query
    select distinct d.address
    from kl_internal.dependents_since_plan(v_state_id, p_slice) as d
    order by d.address;
end;
$$;

comment on function kl.new_dependents(text, text) is
'List the objects that began to depend on an object after a plan decided to replace or destroy it.

If there are any, the plan over this slice is stale. See kl.record_destroyed.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

create or replace function kl.record_destroyed(
    p_state      text,
    p_slice      text,
    p_blocks     text[],
    p_objects    text[] default null,
    p_version_no bigint default null,
    p_readers    text[] default null
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, true, 'state:read');
    v_slice kl_internal.slices%rowtype := kl_internal.require_slice(v_state.id, p_slice);
begin
    -- Refuse to replace a list that is already recorded. This function needs only state:read, so a
    -- read-only caller could otherwise turn off the check for new dependents of a colleague's plan.
    if v_slice.permanent or p_blocks is null or v_slice.destroys <> p_blocks then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = 'destroyed blocks can be recorded only once, and only for a plan''s slice';
    end if;
    update kl_internal.slices as s
    set destroys = p_blocks, destroyed_objects = p_objects, dependents_no = p_version_no,
        known_readers = p_readers
    where s.state_id = v_state.id and s.name = p_slice and s.destroys is null;
end;
$$;

comment on function kl.record_destroyed(text, text, text[], text[], bigint, text[]) is
'Record which blocks the plan over a slice replaces or destroys.

If one of them has a new dependent when the apply locks the slice, the slice''s serial rises, and
Terraform refuses the plan as stale. p_objects: the destroyed instances of those blocks; by default,
all that the slice may write. p_version_no: the version at which the plan has seen their dependents,
if that was before the slice was created. p_readers: the instances or blocks that already read a
replaced instance by its key, such as x.y["a"]. A later write of one of them does not count as a new
dependency merely because it reads that key.
Locks: state row. Raises: KL001, KL101, KL102, KL205, KL206.
Tags: private, repeatable.';

-- The objects that have begun to depend on something that the plan over a slice destroys, each with
-- the version that added the dependency. Every write since the plan is examined, because an
-- object's latest write may come from another run than the one that added the dependency.
--
-- The first rule that matches a write decides:
-- 1. It does not count if its run is known to have read only instances that are not destroyed.
-- 2. It counts if the object newly depends on the block, and the keys that it reads are unknown.
-- 3. It does not count if kl refresh made it.
-- 4. It counts if it has changed the object's values, and the keys that it reads are unknown. The
--    object may store any value that is computed from a destroyed instance, such as upper(slug).
-- 5. It counts if the object has begun to read a destroyed instance (has_begun_to_read).
create or replace function kl_internal.dependents_since_plan(p_state_id uuid, p_slice text)
returns table (address text, version_no bigint)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    -- The paths, without instance keys, of the blocks that the plan destroys or replaces.
    v_blocks  text[];
    v_objects text[];
    v_seen_no bigint;
    v_readers text[];
begin
    select
        array(select kl_internal.address_path(block) from unnest(slice.destroys) as block),
        coalesce(slice.destroyed_objects, slice.writes), least(slice.dependents_no, slice.base_no),
        slice.known_readers
    into v_blocks, v_objects, v_seen_no, v_readers
    from kl_internal.slices as slice
    where slice.state_id = p_state_id and slice.name = p_slice and slice.destroys is not null;
    if not found then
        return;
    end if;

    return query
    -- Find each object row written since the plan that depends on a destroyed block, if the object
    -- still does. earlier_body is the object's last earlier body, at or after the planned version,
    -- that had this dependency. It is null if the dependency is new.
    with writes as materialized (
        select
            written.address, written.opened_no, dependency.path as block, written.body,
            (select kl_internal.paths_below(v_readers)) @> written.path as is_known_reader,
            (
                select earlier.body
                from kl_internal.objects as earlier
                where earlier.state_id = p_state_id and earlier.path = written.path
                    and earlier.opened_no < written.opened_no and earlier.closed_no > v_seen_no
                    and dependency.path
                        = any (kl_internal.stored_dependencies(p_state_id, earlier.dependencies))
                order by earlier.opened_no desc
                limit 1
            ) as earlier_body
        from kl_internal.objects as written
        cross join lateral kl_internal.open_object(p_state_id, written.path) as present
        cross join lateral unnest(kl_internal.stored_dependencies(p_state_id, written.dependencies))
            as dependency (path)
        where written.state_id = p_state_id and written.opened_no > v_seen_no
            and dependency.path = any (v_blocks)
            and dependency.path
                = any (kl_internal.stored_dependencies(p_state_id, present.dependencies))
    ),
    -- Find the destroyed objects that have an instance key. For module.m["a"].x.y, unit is module.m
    -- and instance is module.m["a"].
    destroyed as materialized (
        select
            object.path, kl_internal.config_path(object.address) as block,
            split_part(object.address, '[', 1) as unit,
            kl_internal.first_instance(object.address) as instance,
            kl_internal.own_identifiers(object.body) as identifiers
        from kl_internal.open_objects(
            p_state_id, kl_internal.instance_paths(p_state_id, v_objects)
        ) as object
        where strpos(object.address, '[') > 0
    ),
    units as materialized (
        select distinct destroyed.block, destroyed.unit from destroyed
    ),
    judged as materialized (
        select writes.address, writes.opened_no, case
            -- Rule 1, in two tests. unread_keys has the instances that the run does not depend on,
            -- and module_reads has the single instances that it locked for reading.
            when run.unread_keys @> (
                select range_agg(kl_internal.range_below(destroyed.path))
                from destroyed
                where destroyed.block = writes.block
            ) then false
            when kl_internal.reads_other_instances(
                p_state_id, run.module_reads, writes.block, v_objects
            ) then false
            when writes.earlier_body is null and keys.are_known is not true then true
            when version.source = 'refresh' then false
            when not keys.are_known and dependent.before <> dependent.after then true
            when exists (
                select
                from destroyed
                where destroyed.block = writes.block and kl_internal.has_begun_to_read(
                    destroyed.identifiers, dependent.before, dependent.after,
                    p_has_key => (dependent.reads -> destroyed.unit) ? destroyed.instance and (
                        writes.earlier_body is null or not writes.is_known_reader and (
                            -- An object that reads a module's output also depends on objects of
                            -- that module whose values it does not use. So a destroyed object in a
                            -- module instance counts only if the run locked it for reading.
                            destroyed.block = kl_internal.address_path(destroyed.unit)
                            or kl_internal.paths_below(run.module_reads) @> destroyed.path
                        )
                    )
                )
            ) then true
        end as counts
        from writes
        left join kl_internal.state_versions as version
            on version.state_id = p_state_id and version.version_no = writes.opened_no
        left join lateral kl_internal.run_of(p_state_id, kl_internal.uuid_or_null(version.run_id))
            as run on true
        cross join lateral (
            select
                coalesce(kl_internal.searchable_attributes(writes.earlier_body), '') as before,
                kl_internal.searchable_attributes(writes.body) as after,
                run.key_reads
                    -> coalesce(kl_internal.first_instance(writes.address), writes.address) as reads
            -- Compute these values once for each write, instead of once for each destroyed object.
            offset 0
        ) as dependent
        cross join lateral (
            -- This is null if no destroyed object of the block has a key. If the client could not
            -- evaluate a key, dependent.reads lists the resource or module without one.
            select bool_and(coalesce(not (dependent.reads -> units.unit) ? units.unit, false))
            from units
            where units.block = writes.block
        ) as keys (are_known)
    )
    select distinct judged.address, judged.opened_no from judged where judged.counts;
end;
$$;

-- Whether a write has made a dependent start to use an object. p_identifiers: the object's.
-- p_before, p_after: the dependent's attributes before and after the write. The result is true in
-- two cases:
-- - An identifier occurs more often in p_after than in p_before.
-- - The run reported that the dependent reads the object by its instance key (p_has_key), and
--   p_before contains no identifier.
create or replace function kl_internal.has_begun_to_read(
    p_identifiers text[],
    p_before      text,
    p_after       text,
    p_has_key     boolean
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_identifier text;
    v_earlier    integer;
    v_was_reader boolean := false;
begin
    foreach v_identifier in array p_identifiers loop
        v_earlier := kl_internal.count_identifier(p_before, v_identifier);
        -- Compare counts, not presence: the attributes of a user named "deploy" contain that word
        -- even before the user joins the group "deploy".
        if kl_internal.count_identifier(p_after, v_identifier) > v_earlier then
            return true;
        end if;
        v_was_reader := v_was_reader or v_earlier > 0;
    end loop;
    return p_has_key is true and not v_was_reader;
end;
$$;

-- Whether a run has read only single instances of the block at p_config_path, and none of them is
-- among p_destroyed. p_reads: the instances that the run has locked for reading.
create or replace function kl_internal.reads_other_instances(
    p_state_id    uuid,
    p_reads       text[],
    p_config_path text,
    p_destroyed   text[]
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_reads constant text[] := array(
        select dependency.address
        from unnest(p_reads) as dependency (address)
        where kl_internal.config_path(dependency.address) = p_config_path
    );
begin
    return v_reads <> '{}' and not
        kl_internal.paths_below(v_reads) && kl_internal.instance_paths(p_state_id, p_destroyed);
end;
$$;
