-- Stage the old rows of kl_internal.objects with the IDs p_ids, so that the next version restores
-- them. p_version is used only in the error message. Raises: KL202 if kl scrub has erased a value
-- in one of them.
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
    select array_agg(old.address order by old.address) into v_scrubbed
    from unnest(p_ids) as restored (id)
    cross join lateral kl_internal.object_of(p_state_id, restored.id) as old
    where strpos(old.body::text, '(scrubbed)') > 0;
    if v_scrubbed is not null then
        raise exception using
            errcode = 'KL202', detail = json_build_object('addresses', v_scrubbed),
            message = format(
                'kl scrub has replaced a part of %s in version %s, so it cannot be restored; to '
                    'roll back other resources, give their addresses',
                array_to_string(v_scrubbed[:10], ', '), p_version
            );
    end if;
    perform kl_internal.stage_copies(p_state_id, p_ids);
end;
$$;
