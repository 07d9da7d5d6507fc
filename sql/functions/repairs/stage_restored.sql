-- Copy the old rows of kl_internal.objects with the IDs p_ids into staged_objects, so that the next
-- version restores them.
-- p_version is used only in the error message. Raises: KL202 if kl scrub has erased a value in one
-- of them.
create or replace function kl_internal.stage_restored(
    p_state_id uuid,
    p_ids      bigint[],
    p_version  text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_scrubbed text[];
begin
    with staged as (
        insert into kl_internal.staged_objects (
            digest, block, dependencies, address, index_key, deposed, provider, body, unmarked
        )
        select
            old.digest, old.block, old.dependencies, old.address, old.index_key, old.deposed,
            old.provider, old.body, flag.unmarked
        from unnest(p_ids) as restored (id)
        cross join lateral kl_internal.object_of(p_state_id, restored.id) as old
        cross join lateral kl_internal.unmarked(old.state_id, old.opened_no, old.unmarked) as flag
        returning address, strpos(body::text, '(scrubbed)') > 0 as is_scrubbed
    )
    select array_agg(staged.address order by staged.address) into v_scrubbed
    from staged
    where staged.is_scrubbed;
    if v_scrubbed is not null then
        raise exception using
            errcode = 'KL202', detail = json_build_object('addresses', v_scrubbed),
            message = format(
                'kl scrub has replaced a part of %s in version %s, so it cannot be restored; to '
                    'roll back other resources, give their addresses',
                array_to_string(v_scrubbed[:10], ', '), p_version
            );
    end if;
end;
$$;
