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
    select drift.address, (
        select jsonb_object_agg(changed.name, origin.attributes -> changed.name)
        from (
            select distinct substring(change.value ->> 'path' from '[\w-]+') as name
            from jsonb_array_elements(
                kl_internal.drift_changes(
                    v_state_id, drift.before_id, coalesce(drift.reported_id, drift.after_id)
                )
            ) as change (value)
        ) as changed
        where changed.name is not null
    )
    from kl_internal.drift as drift
    cross join lateral kl_internal.attributes_of(v_state_id, drift.before_id) as origin (attributes)
    where drift.open_state = v_state_id and drift.kind = 'changed' and drift.deposed is null
        and drift.address = any (p_addresses)
        and v_paths @> drift.path
    order by drift.path;
end;
$$;

comment on function kl.drift_origins(text, text[], text) is
'Show the values that some objects had before they were changed outside Terraform.

p_addresses: addresses of resource instances. Only open drift of the kind "changed" has rows.
p_slice: only the objects that this slice may write.
previous_attributes: masked as in kl.drift, but only the top-level attributes that have drifted.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';
