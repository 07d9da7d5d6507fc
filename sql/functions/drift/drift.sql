-- The rule: each view below is a subset of the next, and all show masked values. A row summarizes
-- one object's open findings, or its findings that ended at the same time, and shows the most
-- serious kind among them.
--
--     current_resource_drift  open drift that is changed, tolerated or deleted, and not older
--     drift                   open, of any kind and age
--     drift_history           all that was ever found
--
-- Drift is "older" once an apply has left it in place, or has only saved it in the state.
--
-- Example: a refresh finds a changed tag, which all three views show. After an apply that leaves
-- the object unchanged, the last two show it. After an apply that restores the tag, only the last
-- does.

create or replace view kl.current_resource_drift
with (security_barrier)
as
select
    drift.state_name, drift.address, drift.type, drift.current_attributes,
    drift.previous_attributes,
    case drift.drift_kind when 'tolerated' then 'changed' else drift.drift_kind end as drift_kind,
    drift.detected_at_serial, drift.detected_at_version_id, drift.detected_at,
    drift.refresh_run_id, drift.state_id, drift.path, drift.changes, drift.deposed_key,
    null::text as acknowledged_reason, null::text as acknowledged_by,
    null::timestamptz as acknowledged_at
from kl.drift as drift
where drift.drift_kind in ('changed', 'deleted', 'tolerated') and (
    -- is_older describes only the object's most serious findings. So also show an object that has a
    -- tolerated finding which is not older.
    not drift.is_older or exists (
        select
        from kl_internal.drift as recent
        where recent.open_state = drift.state_id and recent.path = drift.path
            and recent.kind = 'tolerated' and recent.left_no is null
        -- "offset 0" forces an index lookup instead of a scan of all drift.
        offset 0
    )
);

comment on view kl.current_resource_drift is
'One row for each resource object that was changed or deleted outside Terraform, with secrets
masked.

Omits older drift, which an apply has left in place or only saved in the state. kl.drift also has
those rows, and those that need no attention. Tolerated drift has the kind "changed" here. Accepted
drift is in kl.drift_history, so the acknowledged_ columns are always null.';

create or replace view kl.drift
with (security_barrier)
as
select
    history.state_name, history.address, history.deposed_key, history.type, history.drift_kind,
    history.is_older, history.changes, history.current_attributes, history.previous_attributes,
    history.detected_at, history.detected_at_serial, history.detected_at_version_id,
    history.refresh_run_id, history.state_id, history.path, history.short_name
from kl.drift_history as history
where history.settled_at is null;

comment on view kl.drift is
'One row for each resource object that a refresh or kl apply found changed outside Terraform, until
the drift is resolved.

A row sums up the object''s most serious rows in kl.findings. It disappears when a refresh finds the
previous values, when an apply gives the fields new ones, when the configuration adopts the
change, or with kl.accept_drift. If the object moves, the row moves with it.';
comment on column kl.drift.drift_kind is
'changed: a value differs, whether or not a plan would undo that. deleted: the object is gone; it
may still be in the state. tolerated: only fields of kl.tolerated_fields that a plan leaves as they
are. computed: only values that the provider computes or that other resources manage, or an
equivalent value, such as false for null. normalized: only the representation, private data or
schema version. ignored: only values that ignore_changes or a rule in kl.drift_rules covers.';
comment on column kl.drift.is_older is
'Whether an apply has left all of this drift in place, or only saved it in the state.';
comment on column kl.drift.state_id is 'The ID of the state. Join views on it.';
comment on column kl.drift.state_name is 'The name of the state within its environment.';
comment on column kl.drift.short_name is 'The name that commands and functions accept.';
comment on column kl.drift.address is 'The address of the resource instance.';
comment on column kl.drift.deposed_key is 'Null for the current object of the address.';
comment on column kl.drift.type is 'The resource type, such as aws_instance.';
comment on column kl.drift.changes is
'The attributes that differ, masked: [{"path", "old", "new"}]. A tolerated one also has
"tolerated": true. Null for a deleted object.';
comment on column kl.drift.current_attributes is
'The attributes that the provider reported, masked. Null for a deleted object.';
comment on column kl.drift.previous_attributes is 'The attributes before the drift, masked.';
comment on column kl.drift.detected_at is
'When the drift was recorded. The change itself happened earlier.';
comment on column kl.drift.detected_at_serial is
'The serial of the version that recorded the drift, or that a failed refresh read.';
comment on column kl.drift.detected_at_version_id is
'The ID of the version that recorded the drift, or that a failed refresh read.';
comment on column kl.drift.refresh_run_id is
'The run in kl.refresh_runs that found the drift. Null if kl apply found it, or if it came from a
state file that was uploaded as a refresh.';
comment on column kl.drift.path is 'Sorts in document order; see kl.address_path.';

-- The view reads objects through functions instead of a join, so that counting and paging need not
-- read them.
create or replace view kl.drift_history
with (security_barrier)
as
select
    state.name as state_name, drift.address, drift.deposed as deposed_key,
    kl_internal.type_of(state.id, drift.before_id) as type,
    drift.kind as drift_kind, drift.left_no is not null as is_older,
    case when drift.kind <> 'deleted' then
        kl_internal.object_changes(state.id, drift.path, drift.kind, drift.settled_at)
    end as changes,
    case when drift.kind <> 'deleted' then
        kl_internal.attributes_of(state.id, drift.after_id)
    end as current_attributes,
    kl_internal.attributes_of(state.id, drift.before_id) as previous_attributes,
    drift.found_at as detected_at, found_in.serial as detected_at_serial,
    found_in.id as detected_at_version_id, drift.run_id as refresh_run_id,
    drift.ended_by as settled_by, drift.ended_at as settled_at,
    case when drift.settled_by <> 'accepted' then drift.settled_no end as settled_version_no,
    coalesce(drift.actor, settled_in.actor) as settled_actor, drift.reason, state.id as state_id,
    drift.path,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = state.environment_id
    ) || state.name as short_name
from kl_internal.permitted_states as state
join (
    -- Report the open drift of a deleted state as ended at the state's deletion. It has a branch of
    -- its own, so that a condition on settled_at or settled_by reaches the indexes of the first
    -- branch, and the second never reads findings that have ended.
    select
        drift.*, drift.state_id as joined_id, drift.settled_at as ended_at,
        drift.settled_by as ended_by, false as ends_with_state
    from kl_internal.drift as drift
    union all
    select drift.*, deleted.id, deleted.deleted_at, 'delete', true
    from kl_internal.states as deleted
    cross join lateral (
        select drift.*
        from kl_internal.drift as drift
        where drift.open_state = deleted.id
        offset 0  -- keeps the planner from starting with all findings of a state
    ) as drift
    where deleted.deleted_at is not null
) as drift on drift.joined_id = state.id
    and drift.ends_with_state = (state.deleted_at is not null and drift.settled_at is null)
left join kl_internal.state_versions as found_in
    on found_in.state_id = drift.state_id and found_in.version_no = drift.found_no
left join kl_internal.state_versions as settled_in
    on settled_in.state_id = drift.state_id and settled_in.version_no = drift.settled_no
where drift.id = kl_internal.leading_finding(drift.state_id, drift.path, drift.settled_at);

comment on view kl.drift_history is
'One row for each change outside Terraform that was ever found, and how it was resolved.

Secrets are masked. refresh_run_id: null if kl apply found the change, or if it came from a state
file that was uploaded as a refresh.';
comment on column kl.drift_history.short_name is 'The name that commands and functions accept.';
comment on column kl.drift_history.changes is
'The attributes that differ: [{"path", "old", "new"}]. Null for a deleted object.';
comment on column kl.drift_history.previous_attributes is
'The attributes before the drift.';
comment on column kl.drift_history.settled_by is
'What resolved the drift: "refresh" (a provider returned the previous values), "adopted",
"accepted", the kind of operation (such as "apply") that wrote, created or removed the object, or
"delete" if the state was deleted. Null: the drift is still open.';

create or replace function kl.list_drift(p_state text default null, p_all boolean default false)
returns setof kl.drift
language sql stable
as $$
    select drift.*
    from (
        select listed.* from kl.drift as listed where p_state is null
        -- One state has a branch of its own, because "p_state is null or ..." could use no index.
        union all
        select own.*
        from kl.drift as own
        where own.state_id = (select kl.state_id(p_state) where p_state is not null)
            -- This raises the error for an unknown state even if the view has no rows.
            and (select kl.state_id(p_state) where p_state is not null) is not null
    ) as drift
    where p_all or drift.drift_kind in ('changed', 'deleted', 'tolerated')
    order by drift.state_name, drift.state_id, drift.is_older, drift.path;
$$;

comment on function kl.list_drift(text, boolean) is
'List the objects that were changed or deleted outside Terraform, in one state or in all states.

That includes tolerated drift. p_all: also list the kinds ignored, computed and normalized. The
columns are those of kl.drift.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';

-- The ID of the finding that represents an object in the views, among its findings that ended at
-- p_settled_at, or its open ones if that is null. The most serious kind wins, then a finding that
-- is not older, then the lowest ID, because the first finding's before_id predates the drift of the
-- others.
create or replace function kl_internal.leading_finding(
    p_state_id   uuid,
    p_path       text,
    p_settled_at timestamptz
)
returns bigint
language plpgsql stable cost 1000
security definer  -- analysts call it through kl.drift_history
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    -- Query open findings separately, so that the scan can stop at the first index entry.
    if p_settled_at is null then
        return (
            select sibling.id
            from kl_internal.drift as sibling
            where sibling.open_state = p_state_id and sibling.path = p_path
            order by kl_internal.kind_rank(sibling.kind), sibling.left_no is not null, sibling.id
            limit 1
        );
    end if;
    return (
        select sibling.id
        from kl_internal.sibling_findings(p_state_id, p_path, p_settled_at) as sibling
        order by kl_internal.kind_rank(sibling.kind), sibling.left_no is not null, sibling.id
        limit 1
    );
end;
$$;

-- The findings of an object that ended at p_settled_at, or its open ones if that is null. Inlined.
create or replace function kl_internal.sibling_findings(
    p_state_id   uuid,
    p_path       text,
    p_settled_at timestamptz
)
returns setof kl_internal.drift
language sql stable rows 1
as $$
    select finding.*
    from kl_internal.drift as finding
    where p_settled_at is null and finding.open_state = p_state_id and finding.path = p_path
    union all
    select finding.*
    from kl_internal.drift as finding
    where finding.state_id = p_state_id and finding.path = p_path
        and finding.settled_at = p_settled_at;
$$;

-- Rank a kind of drift from 1, the most serious, to 6. The expression must match the one in the
-- index drift_open_idx. Inlined.
create or replace function kl_internal.kind_rank(p_kind text)
returns integer
language sql immutable parallel safe
as $$
    select pg_catalog.array_position(
        '{deleted,changed,tolerated,ignored,computed,normalized}', p_kind
    );
$$;

create or replace function kl_internal.type_of(p_state_id uuid, p_id bigint)
returns text
language plpgsql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
begin
    return (
        select block.type
        from kl_internal.object_of(p_state_id, p_id) as object
        cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    );
end;
$$;

-- The masked attributes of an object, from the cache if that has them.
create or replace function kl_internal.attributes_of(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through kl.drift_history
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select shown.attributes
        from kl_internal.shown_objects as shown
        where shown.state_id = p_state_id and shown.id = p_id
    );
end;
$$;

-- The masked changes of an object's findings of the kind p_kind. If that is "changed", the
-- tolerated changes are appended.
-- p_settled_at selects the findings that ended at that time, or the open ones if it is null.
create or replace function kl_internal.object_changes(
    p_state_id   uuid,
    p_path       text,
    p_kind       text,
    p_settled_at timestamptz
)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through kl.drift_history
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_shown constant jsonb := kl_internal.shown_findings(
        p_state_id, p_path, p_settled_at,
        array[p_kind, case when p_kind = 'changed' then 'tolerated' end]
    );
begin
    return (
        select coalesce(jsonb_agg(
            change.value
            order by change.kind <> p_kind, change.argument collate "C", change.id, change.no
        ), '[]')
        from (
            -- Remove duplicates: two findings can report the same change if their collection's
            -- length has changed.
            select distinct on (given.value)
                given.value, given.no, finding.kind, finding.argument, finding.id
            from kl_internal.sibling_findings(p_state_id, p_path, p_settled_at) as finding
            cross join jsonb_array_elements(v_shown #> array[finding.id::text, 'changes'])
                with ordinality as given (value, no)
            order by given.value, finding.id
        ) as change
    );
end;
$$;
