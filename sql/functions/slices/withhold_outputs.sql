-- Remove the outputs that may be wrong from a slice's upload, so that the state keeps their stored
-- values. No lock protects the outputs of a scoped apply, so another client may have changed an
-- output or its inputs since the plan.
--
-- p_stale: true if an object that the outputs read has changed. All outputs are then removed. If it
-- is false, only the outputs that another client has written or deleted since the plan are removed,
-- and none for a permanent slice (one with its own configuration).
--
-- Returns p_changes, the summary of what the upload changes. The removed outputs are deleted from
-- staged_objects, and from the field closed, the row IDs of the objects to replace or delete. Two
-- other fields list output names, and may overlap:
--
-- - skipped: the client must compute the output again.
-- - superseded: another client, probably with a newer configuration, has deleted the output, or has
--   changed an output that this plan leaves unchanged.
create or replace function kl_internal.withhold_outputs(
    p_slice   kl_internal.slices,
    p_run_id  text,
    p_stale   boolean,
    p_changes kl_internal.document_changes
)
returns kl_internal.document_changes
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_base_no constant bigint := coalesce(p_slice.base_no, p_slice.serial_no);
begin
    if p_slice.permanent and not p_stale then
        return p_changes;
    end if;
    with changed as (
        select coalesce(s.address, o.address) as address, s.digest, o.id, o.opened_no
        from (
            select s.address, s.digest
            from kl_internal.staged_objects as s
            where s.xact = pg_current_xact_id() and starts_with(s.address, 'output.')
        ) as s
        full join (
            select o.address, o.id, o.opened_no
            from kl_internal.objects as o
            where o.state_id = p_slice.state_id and o.id = any (p_changes.closed)
                and starts_with(o.address, 'output.')
        ) as o on o.address = s.address
    ),
    withheld as materialized (
        select
            c.address, c.id,
            f.is_foreign and (c.id is null or c.digest is not distinct from (
                select b.digest
                from kl_internal.objects_at(
                    p_slice.state_id, v_base_no, kl_internal.exact_paths(array[p.path])
                ) as b
            )) as is_superseded
        from changed as c
        cross join lateral (select kl_internal.address_path(c.address)) as p (path)
        cross join lateral (
            -- Whether another client last wrote or deleted the output, after the version that the
            -- plan read (v_base_no). The slice's own last write (serial_no) and the writes of the
            -- run p_run_id do not count.
            select count(*) > 0 as is_foreign
            from kl_internal.state_versions as v
            where v.state_id = p_slice.state_id and v.version_no = coalesce(c.opened_no, (
                select max(o.closed_no)
                from kl_internal.objects as o
                where o.state_id = p_slice.state_id and o.closed_no is not null and o.path = p.path
            ))
                and v.version_no > v_base_no and v.version_no <> p_slice.serial_no
                and (v.run_id = p_run_id) is not true
        ) as f
        where p_stale or f.is_foreign
    ),
    unstaged as (
        delete from kl_internal.staged_objects as s
        where s.xact = pg_current_xact_id() and s.address in (select w.address from withheld as w)
    )
    select
        array(select unnest(p_changes.closed) except select w.id from withheld as w),
        p_changes.skipped || array(
            select substr(w.address, 8) from withheld as w where p_stale or not w.is_superseded
            union
            -- If p_stale, also list the outputs that the plan left unchanged. If one apply sets a
            -- to true and another sets b, "a && b" becomes true although both plans left it false.
            select substr(w.address, 8)
            from unnest(p_slice.writes) as w (address)
            where p_stale and starts_with(w.address, 'output.')
            union
            -- If two applies each raise a count from 2 to 3, the second upload does not change it.
            -- So list each output that the plan changes, and that another client has written since.
            select substr(output.address, 8)
            from kl_internal.run_of(p_slice.state_id, kl_internal.uuid_or_null(p_run_id)) as run
            cross join unnest(run.blocks) as block (address)
            cross join lateral kl_internal.open_object(
                p_slice.state_id, kl_internal.address_path(block.address)
            ) as output
            join kl_internal.state_versions as version
                on version.state_id = p_slice.state_id and version.version_no = output.opened_no
            where starts_with(block.address, 'output.') and block.address = any (p_slice.writes)
                and output.opened_no > v_base_no and version.run_id is distinct from p_run_id
                and block.address not in (select c.address from changed as c)
        ),
        array(select substr(w.address, 8) from withheld as w where w.is_superseded)
    into p_changes.closed, p_changes.skipped, p_changes.superseded;
    return p_changes;
end;
$$;

-- Of the addresses that only the slice's outputs depend on (the column seen), return those where a
-- managed object's attributes or status have changed since the slice's plan.
create or replace function kl_internal.changed_seen(p_slice kl_internal.slices)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select a.address
        from unnest(p_slice.seen) as a (address)
        where kl_internal.instance_paths(p_slice.state_id, array[a.address]) && (
            select kl_internal.exact_paths(array_agg(c.path))
            from kl_internal.changes_between(
                p_slice.state_id, coalesce(p_slice.base_no, p_slice.serial_no),
                (kl_internal.current_version(p_slice.state_id)).version_no
            ) as c
            where kl_internal.object_values(c.old_body)
                is distinct from kl_internal.object_values(c.new_body)
        )
    );
$$;

-- The names of the slice's writable outputs that no longer exist, but were sensitive when last
-- stored. The slice's next write could create them again.
create or replace function kl_internal.removed_sensitive_outputs(p_slice kl_internal.slices)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select substr(w.address, 8)
        from unnest(p_slice.writes) as w (address)
        cross join lateral (select kl_internal.address_path(w.address)) as p (path)
        where case
            when not starts_with(w.address, 'output.') or exists (
                select
                from kl_internal.objects as o
                where o.state_id = p_slice.state_id and o.closed_no is null and o.path = p.path
            ) then false
            else kl_internal.projected((
                select o.body
                from kl_internal.objects as o
                where o.state_id = p_slice.state_id and o.closed_no is not null and o.path = p.path
                order by o.closed_no desc
                limit 1
            )) @> '{"sensitive": true}'
        end
    );
$$;
