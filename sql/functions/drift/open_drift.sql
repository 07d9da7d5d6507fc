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
    select distinct on (finding.path)
        finding.address, finding.deposed, finding.kind::text,
        finding.kind = 'deleted' and finding.after_id is not null
            and exists (select from kl_internal.open_object(v_state_id, finding.path))
    from kl_internal.drift as finding
    where finding.open_state = v_state_id and v_paths @> finding.path
        and finding.kind in ('changed', 'deleted', 'tolerated')
    order by finding.path, kl_internal.kind_rank(finding.kind);
end;
$$;

comment on function kl.open_drift(text, text) is
'List the addresses of the objects that kl.list_drift shows, without their values.

p_slice: only the objects that this slice may write.
is_kept: the provider did not find the object, but the refresh kept it in the state. No other object
of its type and provider configuration was found either, so the account or region may be wrong.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: public.';
