create or replace function kl.find_resources(p_type text, p_filter jsonb default '{}')
returns table (
    state_id     uuid,
    state_name   text,
    address      text,
    deposed_key  text,
    module       text,
    provider     text,
    tainted      boolean,
    attributes   jsonb
)
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select
        r.state_id, r.state_name, r.address, r.deposed_key, r.module, r.provider, r.tainted,
        r.attributes
    from kl_internal.secured_resources as r
    where r.type = p_type and r.attributes @> p_filter;
$$;

comment on function kl.find_resources(text, jsonb) is
'Find the resources of a type, in all states, whose attributes contain a filter.

p_filter works like jsonb containment: {"versioning": [{"enabled": true}]}. Secrets are masked
before the filter is applied, so it cannot match them.
Raises: KL101.
Tags: analysts, report.';
