-- Drift views and functions under the names of Kilolock's first storage format (commit 6c6b1b9).
create or replace view kl.drift_findings
with (security_barrier)
as
select
    h.state_id, h.state_name, h.path, h.address, h.deposed_key, h.type, h.drift_kind,
    f.version_no as found_version_no, h.detected_at_version_id as found_version_id,
    h.detected_at_serial as found_serial, h.detected_at as found_at, h.refresh_run_id,
    f.actor as found_by, h.current_attributes as found_attributes, h.previous_attributes,
    coalesce(h.changes, '[]') as changes,
    case h.settled_by when 'accepted' then 'acknowledgement' else h.settled_by end as cleared_by,
    h.settled_at as cleared_at, h.settled_version_no, e.source as settled_by,
    substring(e.run_id from '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid
        as settled_run_id,
    e.actor as settled_actor, h.reason as acknowledged_reason,
    case h.settled_by when 'accepted' then h.settled_actor end as acknowledged_by,
    case h.settled_by when 'accepted' then h.settled_at end as acknowledged_at
from kl.drift_history as h
join kl.state_versions as f on f.state_id = h.state_id and f.version_id = h.detected_at_version_id
left join kl.state_versions as e on e.state_id = h.state_id and e.version_no = h.settled_version_no;

comment on view kl.drift_findings is
'The view kl.drift_history with its older column names.';

create or replace function kl.drift_history(p_state text, p_address text default null)
returns table (
    address              text,
    deposed_key          text,
    type                 text,
    drift_kind           text,
    changes              jsonb,
    found_version_no     bigint,
    found_serial         numeric,
    found_at             timestamptz,
    refresh_run_id       uuid,
    found_by             text,
    cleared_by           text,
    cleared_at           timestamptz,
    settled_version_no   bigint,
    settled_by           text,
    settled_run_id       uuid,
    settled_actor        text,
    acknowledged_reason  text,
    acknowledged_by      text,
    acknowledged_at      timestamptz
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := kl.state_id(p_state);
    v_path     text := case when p_address is not null then kl.known_path(p_state, p_address) end;
begin
    return query
    select
        f.address, f.deposed_key, f.type, f.drift_kind, f.changes, f.found_version_no,
        f.found_serial, f.found_at, f.refresh_run_id, f.found_by, f.cleared_by, f.cleared_at,
        f.settled_version_no, f.settled_by, f.settled_run_id, f.settled_actor,
        f.acknowledged_reason, f.acknowledged_by, f.acknowledged_at
    from kl.drift_findings as f
    where f.state_id = v_state_id
        and (v_path is null or f.path >= v_path and f.path < v_path || E'\x03')
    order by f.path, f.found_version_no;
end;
$$;

comment on function kl.drift_history(text, text) is
'An older form of the view kl.drift_history, for one state or one address.

Raises: KL001, KL101, KL102, KL201, KL203, KL206.';

create or replace function kl.list_current_drift(p_state text, p_limit integer)
returns table (
    address              text,
    type                 text,
    drift_kind           text,
    changes              jsonb,
    current_attributes   jsonb,
    previous_attributes  jsonb,
    detected_at_serial   numeric,
    detected_at          timestamptz,
    refresh_run_id       uuid,
    acknowledged_reason  text,
    deposed_key          text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := kl.state_id(p_state);
begin
    return query
    select
        d.address, d.type, d.drift_kind, coalesce(d.changes, '[]'), d.current_attributes,
        d.previous_attributes, d.detected_at_serial, d.detected_at, d.refresh_run_id, null::text,
        d.deposed_key
    from kl.current_resource_drift as d
    where d.state_id = v_state_id
    order by d.path
    limit p_limit;
end;
$$;

comment on function kl.list_current_drift(text, integer) is
'An older form of kl.list_drift: the rows of kl.current_resource_drift for one state.

acknowledged_reason is null, because accepted drift is not listed.
Raises: KL001, KL101, KL102, KL201, KL206.';

create or replace function kl.ack_drift(p_state text, p_address text, p_reason text)
returns bigint
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    -- Pass null instead of {null} for a null address. kl.accept_drift then selects no finding, and
    -- raises KL203.
    select kl.accept_drift(p_state, nullif(array[p_address], '{null}'), p_reason);
$$;

comment on function kl.ack_drift(text, text, text) is
'An older form of kl.accept_drift, for one address.

Raises: KL001, KL101, KL102, KL201, KL203, KL206.';
