-- The first step of kl.commit_refresh: compare the providers' results with the stored objects, and
-- choose what the new version changes. commit_refresh.sql has the rule, and an example.

-- Decide which objects a refresh restores, replaces or removes. The result has these fields:
-- - restored: objects that an earlier refresh removed, and that exist again.
-- - unconfirmed: gone objects that stay in the state (unconfirmed_deletions.sql).
-- - closed: the stored objects to replace or remove.
-- - superseded: how many results are dropped because another client has written the object.
-- - read: the objects for which the refresh has a result.
-- p_paths: the address ranges of the run's slice. p_unread: all objects without a result, whether
-- they failed, were not reached or were skipped. p_returned: the lost objects to restore. The other
-- parameters are as in kl.commit_refresh.
create or replace function kl_internal.choose_refreshed(
    p_run              kl_internal.refresh_runs,
    p_paths            kl_internal.paths,
    p_gone             bigint[],
    p_doubtful         bigint[],
    p_unread           bigint[],
    p_returned         bigint[],
    p_accept_deletions boolean
)
returns kl_internal.refresh_outcome
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    -- The imported objects that earlier refreshes removed from a mirrored state. A refresh reads
    -- them too, in case they exist again (restored_objects.sql).
    v_removed constant bigint[] := array(
        select removed.id
        from kl_internal.removed_imports(p_run.state_id, p_run.from_no, p_paths) as removed
    );
    v_found   kl_internal.refresh_outcome;
begin
    v_found.restored := kl_internal.stage_reappeared(
        p_run.state_id,
        p_returned || array(select unnest(v_removed) except select unnest(p_gone || p_unread))
    );
    v_found.unconfirmed := '{}';
    if not p_accept_deletions then
        v_found.unconfirmed := kl_internal.unconfirmed_deletions(
            p_run.state_id, p_run.from_no, p_paths, p_gone, p_doubtful, p_unread
        );
    end if;
    select refreshed.closed, refreshed.superseded into v_found.closed, v_found.superseded
    from kl_internal.refreshed_objects(
        p_run.state_id, p_run.from_no,
        array(select unnest(p_gone) except select unnest(v_found.unconfirmed || v_removed)),
        v_found.restored
    ) as refreshed;
    v_found.read := array(
        select stored.id
        from kl_internal.open_objects(p_run.state_id, p_paths) as stored
        where stored.opened_no <= p_run.from_no
        except
        select unnest(p_unread)
    ) || v_found.restored || array(select unnest(v_removed) intersect select unnest(p_gone));
    return v_found;
end;
$$;

-- Compare the providers' results in kl_internal.staged_objects with the stored objects, and delete
-- the results that need not or must not be written.
-- closed: the IDs of the stored objects that the remaining results replace, or that are gone.
-- superseded: how many results are dropped because another client has written the object after
-- version p_from_no.
-- p_restored: removed objects that return to the state, and so replace nothing.
create or replace function kl_internal.refreshed_objects(
    p_state_id     uuid,
    p_from_no      bigint,
    p_gone         bigint[],
    p_restored     bigint[],
    out closed     bigint[],
    out superseded bigint
)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
begin
    -- Drop and count the results whose object was rewritten or removed after version p_from_no.
    -- Keep the results for p_restored, which have no current row.
    with written_by_others as (
        delete from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id() and not exists (
            select
            from kl_internal.objects as stored
            where stored.state_id = p_state_id
                and stored.path = kl_internal.object_path(staged.address, staged.deposed)
                and stored.closed_no is null and stored.opened_no <= p_from_no
        ) and kl_internal.object_path(staged.address, staged.deposed) not in (
            select restored.path
            from kl_internal.objects as restored
            where restored.state_id = p_state_id and restored.id = any (p_restored)
        )
        returning staged.digest
    )
    select count(*) into superseded from written_by_others;

    -- Drop the results that differ from the stored object only in representation, such as [] for
    -- null.
    delete from kl_internal.staged_objects as staged
    using kl_internal.objects as stored
    cross join lateral (select kl_internal.projected(stored.body) offset 0) as parsed (body)
    where staged.xact = pg_current_xact_id() and stored.state_id = p_state_id
        and stored.closed_no is null
        and stored.path = kl_internal.object_path(staged.address, staged.deposed)
        and parsed.body - 'attributes' = kl_internal.projected(staged.body) - 'attributes'
        and kl_internal.value_change(
            parsed.body -> 'attributes', kl_internal.projected(staged.body) -> 'attributes'
        ) is null;

    -- Collect the objects to replace or remove. If another client has already rewritten or removed
    -- a gone object, count it as superseded instead.
    select
        coalesce(array_agg(replaced.id) filter (where replaced.closed_no is null), '{}'),
        superseded + count(replaced.closed_no)
    into closed, superseded
    from (
        select stored.id, stored.closed_no
        from kl_internal.staged_objects as staged
        join kl_internal.objects as stored
            on stored.state_id = p_state_id and stored.closed_no is null
            and stored.path = kl_internal.object_path(staged.address, staged.deposed)
        where staged.xact = pg_current_xact_id()
        union all
        select stored.id, stored.closed_no
        from kl_internal.objects as stored
        where stored.state_id = p_state_id and stored.id = any (p_gone)
    ) as replaced;
end;
$$;

-- Return the IDs of the objects that the client reports neither as changed nor as gone. If reads
-- have failed and the client does not say which, kl.commit_refresh treats all of these as unread.
create or replace function kl_internal.unreported_objects(
    p_state_id uuid,
    p_from_no  bigint,
    p_paths    kl_internal.paths,
    p_gone     bigint[]
)
returns bigint[]
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select object.id
        from (
            select * from kl_internal.objects_at(p_state_id, p_from_no, p_paths)
            union all
            select * from kl_internal.removed_imports(p_state_id, p_from_no, p_paths)
        ) as object
        where object.id not in (select unnest(p_gone)) and object.path not in (
            select kl_internal.object_path(staged.address, staged.deposed)
            from kl_internal.staged_objects as staged
            where staged.xact = pg_current_xact_id()
        )
    );
$$;
