-- Copy the rows of kl_internal.objects with the IDs p_ids into staged_objects, so that the next
-- version has these objects as they were.
create or replace function kl_internal.stage_copies(p_state_id uuid, p_ids bigint[])
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.staged_objects (
        digest, block, dependencies, address, index_key, deposed, provider, body, unmarked
    )
    select
        old.digest, old.block, old.dependencies, old.address, old.index_key, old.deposed,
        old.provider, old.body, flag.unmarked
    from unnest(p_ids) as copied (id)
    cross join lateral kl_internal.object_of(p_state_id, copied.id) as old
    cross join lateral kl_internal.unmarked(old.state_id, old.opened_no, old.unmarked) as flag;
$$;
