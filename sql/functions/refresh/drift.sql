create or replace view kl.current_resource_drift
with (security_barrier)
as
select
    d.state_name, d.address, d.type, d.current_attributes, d.previous_attributes, d.drift_kind,
    d.detected_at_serial, d.detected_at_version_id, d.detected_at, d.refresh_run_id, d.state_id,
    d.path, d.changes, d.deposed_key, null::text as acknowledged_reason,
    null::text as acknowledged_by, null::timestamptz as acknowledged_at
from kl.drift as d
where d.drift_kind in ('changed', 'deleted') and not d.is_older;

comment on view kl.current_resource_drift is
'One row for each resource object that was changed or deleted outside Terraform, with secrets
masked.

Shows only drift found by the last apply of the state, or since. kl.drift also has older rows, and
those that need no attention. Accepted drift is in kl.drift_history, so the acknowledged_ columns
are always null.';

create or replace view kl.drift
with (security_barrier)
as
select
    h.state_name, h.address, h.deposed_key, h.type, h.drift_kind, h.is_older, h.changes,
    h.current_attributes, h.previous_attributes, h.detected_at, h.detected_at_serial,
    h.detected_at_version_id, h.refresh_run_id, h.state_id, h.path
from kl.drift_history as h
where h.settled_at is null;

comment on view kl.drift is
'One row for each resource object that a refresh or kl apply found changed outside Terraform, until
the drift is resolved.

A row disappears when a client writes, creates or removes the object, when a refresh finds its
previous values, or with kl.accept_drift. If the object moves, the row moves with it.';
comment on column kl.drift.drift_kind is
'changed: an argument that a configuration can set. deleted: the object is gone; it may still be in
the state. computed: only values that the provider computes or that other resources of the state
manage. normalized: only the representation, private data or schema version. ignored: only arguments
that ignore_changes or a rule in kl.drift_rules covers.';
comment on column kl.drift.is_older is
'Whether an apply has run since and left the object unchanged.';

-- No join with the objects, so that counting and paging do not read them.
create or replace view kl.drift_history
with (security_barrier)
as
select
    s.name as state_name, d.address, d.deposed as deposed_key,
    (
        select b.type
        from kl_internal.blocks as b
        where b.state_id = s.id and b.digest = (
            select o.block
            from kl_internal.objects as o
            where o.state_id = s.id and o.id = d.before_id
        )
    ) as type,
    d.kind as drift_kind, d.left_no is not null as is_older,
    case when d.kind <> 'deleted' then kl_internal.drift_changes(s.id, d.before_id, d.after_id) end
        as changes,
    case when d.kind <> 'deleted' then kl_internal.attributes_of(s.id, d.after_id) end
        as current_attributes,
    kl_internal.attributes_of(s.id, d.before_id) as previous_attributes,
    f.created_at as detected_at, f.serial as detected_at_serial, f.id as detected_at_version_id,
    (
        select r.id
        from kl_internal.refresh_runs as r
        where r.state_id = s.id and r.to_no = d.found_no
        limit 1
    ) as refresh_run_id,
    d.settled_by, d.settled_at, d.settled_no as settled_version_no,
    coalesce(d.actor, e.actor) as settled_actor, d.reason, s.id as state_id, d.path
from kl_internal.visible_states as s
join kl_internal.drift as d on d.state_id = s.id
left join kl_internal.state_versions as f on f.state_id = d.state_id and f.version_no = d.found_no
left join kl_internal.state_versions as e
    on e.state_id = d.state_id and e.version_no = d.settled_no;

comment on view kl.drift_history is
'One row for each change outside Terraform that was ever found, and how it was resolved.

Secrets are masked. refresh_run_id: null if kl apply found the change.';
comment on column kl.drift_history.changes is
'The attributes that differ: [{"path", "old", "new"}]. Null for a deleted object.';
comment on column kl.drift_history.previous_attributes is
'The attributes as of the last write before the drift. A refresh counts as a write only if its drift
was of kind computed or normalized.';
comment on column kl.drift_history.settled_by is
'What resolved the drift: "refresh" (a refresh found the previous values), "accepted", or the source
of the version that wrote, created or removed the object. Null: the drift is still open.';

create or replace function kl.list_drift(p_state text default null, p_all boolean default false)
returns setof kl.drift
language sql stable
as $$
    select d.*
    from kl.drift as d
    where (p_state is null or d.state_id = (select kl.state_id(p_state)))
        and (p_state is null or (select kl.state_id(p_state)) is not null)  -- raises without rows
        and (p_all or d.drift_kind in ('changed', 'deleted'))
    order by d.state_name, d.state_id, d.is_older, d.path;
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
    return (select c.attributes from kl_internal.content_of(p_state_id, p_id) as c);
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
begin
    return (
        select (
            select coalesce(jsonb_agg(c.value order by c.no), '[]')
            from jsonb_array_elements(kl_internal.value_changes(o.type, o.compared, n.compared))
                with ordinality as c (value, no)
            where not (
                kl_internal.is_empty(c.value -> 'old') and kl_internal.is_empty(c.value -> 'new')
            ) or (
                kl_internal.is_empty_entry(c.value -> 'old', c.value -> 'new')
                and c.value ->> 'path' ~ '([^]]\.[\w-]+|"\])$'  -- a key of a map
            )
        )
        from kl_internal.content_of(p_state_id, p_old) as o
        cross join kl_internal.content_of(p_state_id, p_new) as n
    );
end;
$$;
