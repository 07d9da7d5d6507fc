-- The rule: an apply that has created a deleted object again, or has updated a drifted one to its
-- intended value, ends that finding. A write does not always show this (judge_write.sql). If no
-- refresh has stored the drift, the state has the same object before and after the repair.
create or replace function kl.finish_drift(
    p_state    text,
    p_apply_id uuid,
    p_objects  json,
    p_slice    text default ''
)
returns table (address text, deposed text)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state  constant kl_internal.states := kl_internal.lock_state_row(p_state, p_slice => p_slice);
    v_writes constant kl_internal.paths := (kl_internal.find_slice(v_state.id, p_slice)).writes;
    v_run    kl_internal.apply_runs%rowtype;
    v_ids    bigint[];
begin
    select run.* into v_run
    from kl_internal.apply_runs as run
    where run.state_id = v_state.id and run.id = p_apply_id
        and run.principal = (kl_internal.caller()).principal;
    if not found then
        raise exception using
            errcode = 'KL102', detail = json_build_object('apply_id', p_apply_id),
            message = format('the caller has not begun an apply run %s of this state', p_apply_id);
    end if;

    if v_run.status = 'committed' then
        v_ids := array(
            select seen.finding_id
            from kl_internal.seen_findings(v_state.id, v_writes, p_objects) as seen
            join kl_internal.run_objects as planned
                on planned.state_id = v_state.id and planned.run_id = p_apply_id
                and planned.path_digest = kl_internal.text_digest(seen.path)
            where not seen.is_stored
        );
        perform kl_internal.end_findings(kl_internal.new_reading_origin(
            p_state_id => v_state.id,
            p_version_no => v_state.version_no,
            p_is_stored => true,
            p_read_at => clock_timestamp(),
            p_judged_at => clock_timestamp()
        ), v_ids, 'apply');
    end if;

    return query
    select distinct seen.address, seen.deposed
    from kl_internal.seen_findings(v_state.id, v_writes, p_objects) as seen
    where seen.is_stored and seen.kind in ('changed', 'deleted');
end;
$$;

comment on function kl.finish_drift(text, uuid, json, text) is
'End the findings that kl apply has repaired, and list the objects whose drift it has stored.

Call it after the run has ended. p_objects, p_slice: as for kl.announce_drift. A finding ends if the
run has succeeded, its plan has found the drift and changed the object, and the state has the value
from before the drift.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private, repeatable.';

-- The open findings in p_paths whose drift a plan's refresh has seen. address, deposed: as in
-- p_objects, which is described at kl.announce_drift. is_stored: the state has the drift, which for
-- a deletion means that it lacks the object.
create or replace function kl_internal.seen_findings(
    p_state_id uuid,
    p_paths    kl_internal.paths,
    p_objects  json
)
returns table (
    address text, deposed text, path text, finding_id bigint, kind text, is_stored boolean
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select given.address, given.deposed, finding.path, finding.id, finding.kind::text, case
        when finding.kind = 'deleted' then saved.id is null
        else kl_internal.differs_from_intended(finding, saved.id)
    end
    from json_to_recordset(p_objects) as given (
        address text, deposed text, moved_from text, is_gone boolean, arguments jsonb
    )
    -- The finding of an object that is gone stays at its stored address.
    cross join unnest(array_remove(array[given.address, given.moved_from], null)) as spelled
    cross join lateral kl_internal.watched_findings(
        p_state_id, kl_internal.object_path(spelled, given.deposed)
    ) as finding
    left join lateral kl_internal.open_object(
        p_state_id, kl_internal.object_path(given.address, given.deposed)
    ) as saved on true
    where finding.settled_at is null and p_paths @> finding.path and case
        when finding.kind = 'deleted' then given.is_gone
        when finding.kind not in ('changed', 'tolerated') then false
        -- The plan of an encrypted file does not name the arguments.
        else given.arguments is null or given.arguments ?| array[
            finding.argument, finding.argument || '_all', 'effective_' || finding.argument
        ]
    end;
$$;

-- Whether the object p_id lacks the intended value of a finding's part.
create or replace function kl_internal.differs_from_intended(
    p_finding kl_internal.drift,
    p_id      bigint
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.value_change(
        kl_internal.intended_value(p_finding, judged),
        kl_internal.finding_value(p_finding, p_id, judged), comparison.schema
    ) is not null
    from kl_internal.comparison_for(p_finding.state_id, p_finding.after_id, p_finding.address)
        as comparison
    cross join kl_internal.watched_values(
        p_finding.state_id, p_finding.path, comparison.shared, array[p_id]
    ) as judged;
$$;
