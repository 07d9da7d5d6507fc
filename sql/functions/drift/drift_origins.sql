create or replace function kl.drift_origins(
    p_state     text,
    p_addresses text[],
    p_slice     text default ''
)
returns table (address text, previous_attributes jsonb)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    select finding.address, jsonb_object_agg(
        finding.argument,
        kl_internal.attributes_of(v_state_id, finding.before_id) -> finding.argument
        -- The last value of a duplicate key wins, so each argument gets that of its oldest finding.
        order by finding.id desc
    )
    from kl_internal.drift as finding
    where finding.open_state = v_state_id and finding.kind in ('changed', 'tolerated')
        and finding.deposed is null
        and finding.address = any (p_addresses) and v_paths @> finding.path
    group by finding.path, finding.address
    order by finding.path;
end;
$$;

comment on function kl.drift_origins(text, text[], text) is
'Show the values that some objects had before they were changed outside Terraform.

p_addresses: addresses of resource instances. Only the kinds changed and tolerated have rows.
p_slice: only the objects that this slice may write.
previous_attributes: masked as in kl.drift, but only the top-level attributes that have drifted.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.';
