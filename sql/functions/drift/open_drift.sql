create or replace function kl.open_drift(p_state text, p_slice text default '')
returns table (address text, deposed text, kind text, is_kept boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    select
        drift.address, drift.deposed, drift.kind::text, drift.kind = 'deleted'
            and drift.after_id is not null
    from kl_internal.drift as drift
    where drift.state_id = v_state_id and drift.settled_at is null
        and drift.kind in ('changed', 'deleted')
        and v_paths @> drift.path
    order by drift.path, drift.deposed nulls first;
end;
$$;

comment on function kl.open_drift(text, text) is
'List the addresses of the objects that kl.list_drift shows, without their values.

p_slice: only the objects that this slice may write.
is_kept: the object is gone, but stays in the state, because nothing confirms the deletion.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';
