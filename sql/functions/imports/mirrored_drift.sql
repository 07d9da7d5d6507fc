-- The drift of a mirrored state. A refresh stores what it finds in Kilolock only, so the next
-- import puts the source's older object back. That is no evidence about the cloud:
--
-- 1. If the source's object differs from the previous import, Terraform has written it, and the
--    import settles the drift. This includes a colleague's apply that a refresh has seen first.
-- 2. Otherwise the drift is carried: it keeps its after_id, and imported_id names the object that
--    now stands in its place. Accepted drift is carried, too, so that it stays accepted.
-- 3. The next refresh finds the same difference again, as a new row. rejoin_drift merges the two
--    rows, so that nothing is announced twice.
--
-- restored_objects.sql has the rule for an apply that leaves the source unchanged.

-- The open or accepted drift that describes the current objects, before an import replaces them.
create or replace function kl_internal.drift_to_carry(p_state_id uuid)
returns kl_internal.drift[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        -- An object may have been deleted several times. Only the last deletion describes it.
        select distinct on (drift.path, drift.kind) drift
        from kl_internal.drift as drift
        where drift.state_id = p_state_id
            and (drift.settled_at is null or drift.settled_by = 'accepted')
            and coalesce(drift.imported_id, drift.after_id) is not distinct from (
                select object.id
                from kl_internal.objects as object
                where object.state_id = p_state_id and object.path = drift.path
                    and object.closed_no is null
            )
        order by drift.path, drift.kind, drift.id desc
    );
end;
$$;

-- Steps 1 and 2, which replace the decisions of settle_drift. p_previous_no: the previous import.
create or replace function kl_internal.carry_drift(
    p_state_id    uuid,
    p_previous_no bigint,
    p_version_no  bigint,
    p_drift       kl_internal.drift[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_drift       kl_internal.drift%rowtype;
    v_previous_id bigint;
    v_imported_id bigint;
begin
    foreach v_drift in array p_drift loop
        select object.id into v_imported_id
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.path = v_drift.path
            and object.closed_no is null;
        select object.id into v_previous_id
        from kl_internal.objects_at(
            p_state_id, p_previous_no, kl_internal.paths_below(array[v_drift.address])
        ) as object
        where object.path = v_drift.path;
        -- An earlier release may have pruned the previous import.
        v_previous_id := coalesce(v_previous_id, v_drift.before_id);

        if not kl_internal.have_same_values(p_state_id, v_previous_id, v_imported_id) then
            update kl_internal.drift as drift
            set settled_no = p_version_no, settled_by = 'import', settled_at = clock_timestamp()
            where drift.state_id = p_state_id and drift.id = v_drift.id
                and drift.settled_at is null;
            continue;
        end if;
        if v_drift.kind = 'deleted' and v_drift.after_id is not null then
            -- An unconfirmed deletion has no values of its own: it only names the stored object.
            v_drift.before_id := v_imported_id;
            v_drift.after_id := v_imported_id;
        end if;
        update kl_internal.drift as drift
        set settled_no = null, settled_by = v_drift.settled_by, settled_at = v_drift.settled_at,
            path = v_drift.path, address = v_drift.address, deposed = v_drift.deposed,
            before_id = v_drift.before_id, after_id = v_drift.after_id,
            imported_id = nullif(v_imported_id, v_drift.after_id)
        where drift.state_id = p_state_id and drift.id = v_drift.id;
    end loop;
end;
$$;

-- Step 3, for the objects that a refresh has read: those of version p_from_no in p_paths, except
-- p_skipped.
create or replace function kl_internal.rejoin_drift(
    p_state_id   uuid,
    p_version_no bigint,
    p_from_no    bigint,
    p_paths      kl_internal.paths,
    p_skipped    bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_carried kl_internal.drift%rowtype;
    v_found   kl_internal.drift%rowtype;
begin
    for v_carried in
        select drift.*
        from kl_internal.drift as drift
        cross join lateral kl_internal.object_of(p_state_id, drift.imported_id) as imported
        where drift.state_id = p_state_id and drift.imported_id is not null
            and (drift.settled_at is null or drift.settled_by = 'accepted')
            and p_paths @> drift.path and drift.imported_id <> all (p_skipped)
            and imported.opened_no <= p_from_no
            and coalesce(imported.closed_no, p_version_no) = p_version_no
    loop
        select drift.* into v_found
        from kl_internal.drift as drift
        where drift.open_state = p_state_id and drift.path = v_carried.path
            and drift.found_no + 0 = p_version_no;  -- by path, not among all that it found

        if v_found.id is not null and kl_internal.is_same_drift(v_carried, v_found) then
            delete from kl_internal.drift as drift
            where drift.state_id = p_state_id and drift.id = v_found.id;
            update kl_internal.drift as drift
            set before_id = v_found.before_id, after_id = v_found.after_id, imported_id = null
            where drift.state_id = p_state_id and drift.id = v_carried.id;
        elsif v_carried.settled_by = 'accepted' then
            update kl_internal.drift as drift
            set imported_id = null
            where drift.state_id = p_state_id and drift.id = v_carried.id;
        elsif v_found.kind <> 'normalized' then  -- the object has drifted further
            delete from kl_internal.drift as drift
            where drift.state_id = p_state_id and drift.id = v_carried.id;
        else  -- the object is as the source has it
            update kl_internal.drift as drift
            set settled_no = p_version_no, settled_by = 'refresh', settled_at = clock_timestamp()
            where drift.state_id = p_state_id and drift.id = v_carried.id;
        end if;
    end loop;
end;
$$;

-- Whether a refresh has found nothing that carried drift does not already report.
create or replace function kl_internal.is_same_drift(
    p_carried kl_internal.drift,
    p_found   kl_internal.drift
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when 'deleted' in (p_carried.kind, p_found.kind) then p_carried.kind = p_found.kind
        when kl_internal.have_same_values(p_found.state_id, p_carried.after_id, p_found.after_id)
            then true
        else p_carried.kind = 'changed' and kl_internal.is_ignored(
            p_found.state_id, p_found.address, p_carried.after_id, p_found.after_id
        )
    end;
$$;

-- The carried drift whose imported object a version has closed, as an apply after the move does.
create or replace function kl_internal.overwritten_drift(p_state_id uuid, p_version_no bigint)
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
begin
    return array(
        select carried.id
        from kl_internal.objects as object
        cross join lateral (
            select drift.id
            from kl_internal.drift as drift
            where drift.open_state = p_state_id and drift.path = object.path
                and drift.imported_id = object.id
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as carried
        where object.state_id = p_state_id and object.closed_no = p_version_no
    );
end;
$$;

-- Whether two objects exist, and have the same attributes and taint, apart from their form.
create or replace function kl_internal.have_same_values(p_state_id uuid, p_old bigint, p_new bigint)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_old jsonb;
    v_new jsonb;
begin
    select kl_internal.object_values(older.body), kl_internal.object_values(newer.body)
    into v_old, v_new
    from kl_internal.object_of(p_state_id, p_old) as older
    cross join kl_internal.object_of(p_state_id, p_new) as newer;
    return found and v_old -> 'status' = v_new -> 'status'
        and kl_internal.value_change(v_old -> 'attributes', v_new -> 'attributes') is null;
end;
$$;
