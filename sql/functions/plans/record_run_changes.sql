create or replace function kl.record_run_changes(
    p_state          text,
    p_apply_id       uuid,
    p_objects        json,
    p_source         json default null,
    p_is_unnamed_job boolean default false,
    p_slice          text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.lock_state_row(p_state, true, 'state:write', p_slice)).id;
begin
    perform kl_internal.require_release();
    update kl_internal.apply_runs as run
    set has_objects = p_objects is not null, source = p_source, is_unnamed_job = p_is_unnamed_job
    where run.state_id = v_state_id and run.id = p_apply_id and run.slice is not null
        and run.principal = (kl_internal.caller()).principal;
    if not found then
        raise exception using
            errcode = 'KL204', detail = json_build_object('apply_id', p_apply_id),
            message = format('the caller has no unfinished apply run %s', p_apply_id);
    end if;

    insert into kl_internal.run_objects (state_id, path_digest, run_id)
    select
        v_state_id,
        kl_internal.text_digest(kl_internal.object_path(spelled.address, object.deposed)),
        p_apply_id
    from json_to_recordset(p_objects) as object (address text, deposed text, moved_from text)
    cross join lateral (values (object.address), (object.moved_from)) as spelled (address)
    where spelled.address is not null
    on conflict do nothing;  -- a repeated request, or a move to another object's old address
end;
$$;

comment on function kl.record_run_changes(text, uuid, json, json, boolean, text) is
'Record the objects that a kl apply is about to change, and the edits that it applies, for
kl.last_runs.

p_objects: [{"address", "deposed", "moved_from"}], or null for an encrypted state. p_source: the
client''s description of its branch and its uncommitted edits, which no view shows.
p_is_unnamed_job: the run is a CI job without KL_ACTOR. p_slice: the slice that the caller may
write. The call is idempotent.
Locks: state row. Raises: KL001, KL101, KL102, KL204, KL206, KL309.';
