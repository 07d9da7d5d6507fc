-- The rule: each view of drift narrows the next one, and all show masked values. settle_drift.sql
-- says when drift begins and ends.
--
--     current_resource_drift  open, of the kind "changed" or "deleted", and not older than an apply
--     drift                   open, of any kind and age
--     drift_history           all that was ever found
--
-- Example: a refresh finds a changed tag, which all three views show. After an apply that leaves
-- the object unchanged, the last two show it. After an apply that restores the tag, only the last
-- does.

create or replace view kl.current_resource_drift
with (security_barrier)
as
select
    drift.state_name, drift.address, drift.type, drift.current_attributes,
    drift.previous_attributes, drift.drift_kind, drift.detected_at_serial,
    drift.detected_at_version_id, drift.detected_at, drift.refresh_run_id, drift.state_id,
    drift.path, drift.changes, drift.deposed_key, null::text as acknowledged_reason,
    null::text as acknowledged_by, null::timestamptz as acknowledged_at
from kl.drift as drift
where drift.drift_kind in ('changed', 'deleted') and not drift.is_older;

comment on view kl.current_resource_drift is
'One row for each resource object that was changed or deleted outside Terraform, with secrets
masked.

Omits older drift, where a later apply has saved a version that covers the object, and left it
unchanged. kl.drift also has those rows, and those that need no attention. Accepted drift is in
kl.drift_history, so the acknowledged_ columns are always null.';

create or replace view kl.drift
with (security_barrier)
as
select
    history.state_name, history.address, history.deposed_key, history.type, history.drift_kind,
    history.is_older, history.changes, history.current_attributes, history.previous_attributes,
    history.detected_at, history.detected_at_serial, history.detected_at_version_id,
    history.refresh_run_id, history.state_id, history.path
from kl.drift_history as history
where history.settled_at is null;

comment on view kl.drift is
'One row for each resource object that a refresh or kl apply found changed outside Terraform, until
the drift is resolved.

A row disappears when a client changes the object''s attributes or taint, creates or removes it,
when a refresh finds its previous values, or with kl.accept_drift. If the object moves within its
state, the row moves with it. kl state edit leaves the row as it is.';
comment on column kl.drift.drift_kind is
'changed: an argument that a configuration can set. deleted: the object is gone; it may still be in
the state. computed: only values that the provider computes or that other resources of the state
manage. normalized: only the representation, private data or schema version. ignored: only arguments
that ignore_changes or a rule in kl.drift_rules covers.';
comment on column kl.drift.is_older is
'Whether a later apply has saved a version that covers the object, and left it unchanged.';
comment on column kl.drift.state_id is 'The ID of the state. Join views on it.';
comment on column kl.drift.state_name is 'The name of the state within its environment.';
comment on column kl.drift.address is 'The address of the resource instance.';
comment on column kl.drift.deposed_key is 'Null for the current object of the address.';
comment on column kl.drift.type is 'The resource type, such as aws_instance.';
comment on column kl.drift.changes is
'The attributes that differ, masked: [{"path", "old", "new"}]. Null for a deleted object.';
comment on column kl.drift.current_attributes is
'The attributes that the provider reported, masked. Null for a deleted object.';
comment on column kl.drift.previous_attributes is 'The attributes before the drift, masked.';
comment on column kl.drift.detected_at is
'When the drift was recorded. The change itself happened earlier.';
comment on column kl.drift.detected_at_serial is 'The serial of the version that recorded it.';
comment on column kl.drift.detected_at_version_id is 'The ID of the version that recorded it.';
comment on column kl.drift.refresh_run_id is
'The run in kl.refresh_runs that found the drift. Null if kl apply or a pushed document did.';
comment on column kl.drift.path is 'Sorts in document order; see kl.address_path.';

-- No join with the objects, so that counting and paging do not read them.
create or replace view kl.drift_history
with (security_barrier)
as
select
    state.name as state_name, drift.address, drift.deposed as deposed_key,
    (
        select block.type
        from kl_internal.blocks as block
        where block.state_id = state.id and block.digest = (
            select object.block
            from kl_internal.objects as object
            where object.state_id = state.id and object.id = drift.before_id
        )
    ) as type,
    drift.kind as drift_kind, drift.left_no is not null as is_older,
    case when drift.kind <> 'deleted' then
        kl_internal.drift_changes(
            state.id, drift.before_id, coalesce(drift.reported_id, drift.after_id)
        )
    end as changes,
    case when drift.kind <> 'deleted' then
        kl_internal.attributes_of(state.id, coalesce(drift.reported_id, drift.after_id))
    end as current_attributes,
    kl_internal.attributes_of(state.id, drift.before_id) as previous_attributes,
    coalesce(found_in.refreshed_at, found_in.created_at) as detected_at,
    found_in.serial as detected_at_serial,
    found_in.id as detected_at_version_id,
    (
        select run.id
        from kl_internal.refresh_runs as run
        where run.state_id = state.id and run.to_no = drift.found_no
        limit 1
    ) as refresh_run_id,
    coalesce(drift.settled_by, case when state.deleted_at is not null then 'delete' end)
        as settled_by,
    drift.ended_at as settled_at, drift.settled_no as settled_version_no,
    coalesce(drift.actor, settled_in.actor) as settled_actor, drift.reason, state.id as state_id,
    drift.path
from kl_internal.permitted_states as state
join (
    -- The deletion of a state ends its drift. Two branches keep the index of open drift usable.
    select drift.*, drift.settled_at as ended_at, false as is_deleted
    from kl_internal.drift as drift
    union all
    select drift.*, coalesce(drift.settled_at, deleted.deleted_at), true
    from kl_internal.states as deleted
    join kl_internal.drift as drift on drift.state_id = deleted.id
    where deleted.deleted_at is not null
) as drift on drift.state_id = state.id and drift.is_deleted = (state.deleted_at is not null)
left join kl_internal.state_versions as found_in
    on found_in.state_id = drift.state_id and found_in.version_no = drift.found_no
left join kl_internal.state_versions as settled_in
    on settled_in.state_id = drift.state_id and settled_in.version_no = drift.settled_no;

comment on view kl.drift_history is
'One row for each change outside Terraform that was ever found, and how it was resolved.

Secrets are masked. refresh_run_id: null if kl apply or a pushed document reported the change.';
comment on column kl.drift_history.changes is
'The attributes that differ: [{"path", "old", "new"}]. Null for a deleted object.';
comment on column kl.drift_history.previous_attributes is
'The attributes as of the last write before the drift. A refresh counts as a write only if its drift
was of kind computed or normalized.';
comment on column kl.drift_history.settled_by is
'What resolved the drift: "refresh" (a refresh found the previous values), "accepted", the source
of the version that wrote, created or removed the object, or "delete" if the state was deleted.
Null: the drift is still open.';

create or replace function kl.list_drift(p_state text default null, p_all boolean default false)
returns setof kl.drift
language sql stable
as $$
    select drift.*
    from kl.drift as drift
    where (p_state is null or drift.state_id = (select kl.state_id(p_state)))
        and (p_state is null or (select kl.state_id(p_state)) is not null)  -- raises without rows
        and (p_all or drift.drift_kind in ('changed', 'deleted'))
    order by drift.state_name, drift.state_id, drift.is_older, drift.path;
$$;

comment on function kl.list_drift(text, boolean) is
'List the objects that were changed or deleted outside Terraform, in one state or in all states.

p_all: also list drift of the kinds ignored, computed and normalized. The columns are those of
kl.drift.
Raises: KL001, KL101, KL102, KL201, KL206.';

-- The masked attributes of an object.
create or replace function kl_internal.attributes_of(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through kl.drift_history
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- a cached plan may date from when the table was small
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
begin
    return (select content.attributes from kl_internal.content_of(p_state_id, p_id) as content);
end;
$$;

-- The masked differences between two objects, except those between two kinds of empty.
create or replace function kl_internal.drift_changes(p_state_id uuid, p_old bigint, p_new bigint)
returns jsonb
language plpgsql stable
security definer  -- analysts call it through kl.drift_history
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- a cached plan may date from when the table was small
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_map_key constant text := '([^]]\.[\w-]+|"\])$';  -- a path that ends in the key of a map
begin
    return (
        select (
            select coalesce(jsonb_agg(change.value order by change.no), '[]')
            from jsonb_array_elements(
                kl_internal.value_changes(earlier.type, earlier.compared, later.compared)
            ) with ordinality as change (value, no)
            where not (
                kl_internal.is_empty(change.value -> 'old')
                and kl_internal.is_empty(change.value -> 'new')
            ) or (
                -- A tag with an empty value differs from no tag.
                kl_internal.is_empty_entry(change.value -> 'old', change.value -> 'new')
                and change.value ->> 'path' ~ v_map_key
            )
        )
        from kl_internal.content_of(p_state_id, p_old) as earlier
        cross join kl_internal.content_of(p_state_id, p_new) as later
    );
end;
$$;
