-- The serial and the lineage that Terraform sees in a slice at a version. A higher serial makes
-- saved plans stale. The serial rises with any change of a managed object that the slice may write,
-- and with a change of the attributes or status of one that the slice reads.
create or replace function kl_internal.slice_head(
    p_state_id   uuid,
    p_version_no bigint,
    p_slice      text,
    out serial   numeric,
    out lineage  text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_slice kl_internal.slices%rowtype;
    v_paths kl_internal.slice_paths;
begin
    if p_slice = '' then
        select v.serial, v.lineage into serial, lineage
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no = p_version_no;
        return;
    end if;

    v_slice := kl_internal.require_slice(p_state_id, p_slice);
    v_paths := kl_internal.find_slice(p_state_id, p_slice);
    -- Use the slice's own lineage, so that it cannot be pushed over the whole state by mistake.
    lineage := v_slice.lineage;
    -- Start from the serial that was stored at version serial_no, and add one for each later
    -- version that has a change in slice_changes.
    select v_slice.serial + count(distinct c.version_no) into serial
    from kl_internal.slice_changes(p_state_id, v_paths, v_slice.serial_no, p_version_no) as c;
end;
$$;

-- The changes that raise a slice's serial, after version p_after_no and up to p_until_no. Inlined.
create or replace function kl_internal.slice_changes(
    p_state_id uuid,
    p_paths    kl_internal.slice_paths,
    p_after_no bigint,
    p_until_no bigint
)
returns table (version_no bigint, path text)
language sql stable
as $$
    select change.version_no, change.path
    from kl_internal.changes_between(p_state_id, p_after_no, p_until_no) as change
    where p_paths.writes @> change.path
        or (
            p_paths.reads @> change.path
            and kl_internal.object_values(change.old_body)
                is distinct from kl_internal.object_values(change.new_body)
        );
$$;

-- The managed objects that changed, appeared or disappeared after one version, up to another.
create or replace function kl_internal.changes_between(
    p_state_id uuid,
    p_after_no bigint,
    p_until_no bigint
)
returns table (
    version_no       bigint,
    path             text,
    old_body         json,
    new_body         json,
    old_dependencies uuid,
    new_dependencies uuid
)
language sql stable
as $$
    select
        coalesce(o.closed_no, n.opened_no), coalesce(o.path, n.path), o.body, n.body,
        o.dependencies, n.dependencies
    from (
        select o.closed_no, o.digest, o.path, o.body, o.dependencies
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.closed_no > p_after_no and o.closed_no <= p_until_no
            and exists (
                select
                from kl_internal.blocks as b
                where b.state_id = o.state_id and b.digest = o.block and b.mode = 'managed'
                offset 0  -- a join could start at the blocks, and read all their past objects
            )
    ) as o
    full join (
        select n.opened_no, n.digest, n.path, n.body, n.dependencies
        from kl_internal.objects as n
        where n.state_id = p_state_id and n.opened_no > p_after_no and n.opened_no <= p_until_no
            and exists (
                select
                from kl_internal.blocks as b
                where b.state_id = n.state_id and b.digest = n.block and b.mode = 'managed'
                offset 0  -- as above
            )
    ) as n on n.path = o.path and n.opened_no = o.closed_no
    where o.digest is distinct from n.digest;  -- see kl_internal.is_rewrite
$$;

-- Return only the attributes and the status of an object's JSON. They describe the real
-- infrastructure, and the other fields are Terraform's own bookkeeping.
create or replace function kl_internal.object_values(p_body json)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_build_object('attributes', b.body -> 'attributes', 'status', b.body -> 'status')
    from kl_internal.projected(p_body) as b (body);
$$;

-- Store the serial that slice_head now computes for each of p_slices. Call this before their paths
-- change. slice_head counts the changes since the stored serial at the slice's present paths, so
-- losing a path could lower the serial, and make a stale plan valid again.
--
-- A locked slice is skipped. The next save of the lock's holder must exceed the stored serial, so
-- raising that serial could make the save fail. An encrypted state is skipped too.
create or replace function kl_internal.store_serials(p_state_id uuid, p_slices text[])
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.slices as slice
    set serial = (kl_internal.slice_head(p_state_id, version.version_no, slice.name)).serial,
        serial_no = version.version_no
    from kl_internal.current_version(p_state_id) as version
    where slice.state_id = p_state_id and slice.name = any (p_slices)
        and slice.serial_no < version.version_no and not version.encrypted
        and not kl_internal.is_slice_locked(slice);
$$;

create or replace function kl_internal.is_slice_locked(p_slice kl_internal.slices)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.reservations as held
        where held.state_id = p_slice.state_id and held.slice = p_slice.name and not held.waits
    );
$$;
