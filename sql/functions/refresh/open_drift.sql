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
    select d.address, d.deposed, d.kind::text, d.kind = 'deleted' and d.after_id is not null
    from kl_internal.drift as d
    where d.state_id = v_state_id and d.settled_at is null and d.kind in ('changed', 'deleted')
        and v_paths @> d.path
    order by d.path, d.deposed nulls first;
end;
$$;

comment on function kl.open_drift(text, text) is
'List the addresses of the objects that kl.list_drift shows, without their values.

p_slice: only the objects that this slice may write.
is_kept: the object is gone, but stays in the state, because nothing confirms the deletion.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';
