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
        drift.address, drift.type, drift.drift_kind, coalesce(drift.changes, '[]'),
        drift.current_attributes, drift.previous_attributes, drift.detected_at_serial,
        drift.detected_at, drift.refresh_run_id, drift.deposed_key
    from kl.current_resource_drift as drift
    where drift.state_id = v_state_id
    order by drift.path
    limit p_limit;
end;
$$;

comment on function kl.list_current_drift(text, integer) is
'List the rows of kl.current_resource_drift for one state.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';
