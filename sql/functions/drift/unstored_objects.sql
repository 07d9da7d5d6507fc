-- A finding refers to rows of kl_internal.objects, but a failed refresh writes no version that
-- could contain the providers' results, and no version has those of unsteady objects
-- (refresh/second_reads.sql). So those results are kept as "unstored" objects, whose
-- opened_no and closed_no are 0. An unstored object belongs to no version and to no history, but
-- masking, the removal of secrets and pruning treat it like any other. No Terraform release is
-- recorded for it, so masking assumes that it does not say which of its values are sensitive.

-- Move this transaction's rows of kl_internal.staged_objects, which hold what the providers
-- returned, to kl_internal.objects as unstored objects. Returns their IDs.
-- p_of: move only the results for these stored objects.
create or replace function kl_internal.keep_staged_unstored(
    p_state_id uuid,
    p_of       bigint[] default null
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_ids bigint[];
begin
    perform kl_internal.keep_shared(p_state_id);
    with staged as (
        delete from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id() and (
            p_of is null or kl_internal.object_path(staged.address, staged.deposed) in (
                select stored.path
                from unnest(p_of) as given (id)
                cross join lateral kl_internal.object_of(p_state_id, given.id) as stored
            )
        )
        returning staged.*, kl_internal.object_path(staged.address, staged.deposed) as path
    ),
    kept as (
        insert into kl_internal.objects as object (
            state_id, opened_no, closed_no, digest, block, dependencies, path, address, index_key,
            deposed, provider, body, abbreviated, untraced
        )
        select
            p_state_id, 0, 0, staged.digest, staged.block, staged.dependencies, staged.path,
            staged.address, staged.index_key, staged.deposed, staged.provider, staged.body,
            kl_internal.abbreviated(staged.body), coalesce(stored.untraced, false)
        from staged
        left join lateral kl_internal.open_object(p_state_id, staged.path) as stored on true
        returning object.id
    )
    select coalesce(array_agg(kept.id), '{}') into v_ids from kept;
    if v_ids <> '{}' then
        perform kl_internal.mark_secrets(p_state_id, v_ids);
    end if;
    return v_ids;
end;
$$;

-- Copy another state's object as an unstored object with the state and address of p_as. Returns the
-- copy's ID.
create or replace function kl_internal.copy_unstored(
    p_from_id uuid,
    p_id      bigint,
    p_as      kl_internal.objects
)
returns bigint
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.objects as copy (
        state_id, opened_no, closed_no, digest, block, dependencies, path, address, index_key,
        deposed, provider, body, abbreviated, untraced
    )
    select
        p_as.state_id, 0, 0,
        kl_internal.object_digest(
            p_as.address, p_as.block, p_as.deposed, p_as.provider, p_as.dependencies, original.body
        ),
        p_as.block, p_as.dependencies, p_as.path, p_as.address, p_as.index_key, p_as.deposed,
        p_as.provider, original.body, original.abbreviated, original.untraced
    from kl_internal.object_of(p_from_id, p_id) as original
    returning copy.id;
$$;

-- Delete the unstored objects that no finding refers to any more.
create or replace function kl_internal.forget_unstored(p_state_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.objects as object
    where object.state_id = p_state_id and object.opened_no = 0 and object.id not in (
        select side.id
        from kl_internal.drift as finding
        cross join lateral (values (finding.before_id), (finding.after_id)) as side (id)
        where finding.state_id = p_state_id and side.id is not null
    );
$$;
