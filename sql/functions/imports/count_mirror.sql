create or replace function kl.count_mirror(p_mirror text)
returns table (states bigint, objects bigint, accounts bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_ids uuid[];
begin
    perform kl_internal.require_permission('state:read');
    v_state_ids := array(
        select source.state_id from kl.state_sources as source where source.mirror = p_mirror
    );
    return query
    select
        cardinality(v_state_ids)::bigint, count(*),
        count(distinct nullif(object.account, '(sensitive value)'))
    from kl_internal.secured_inventory as object
    where object.state_id = any (v_state_ids);
end;
$$;

comment on function kl.count_mirror(text) is
'Count the states of a mirror, their rows in kl.inventory, and the cloud accounts in those rows.

p_mirror: as in kl.state_sources.
Raises: KL101, KL102.
Tags: private, report.';
