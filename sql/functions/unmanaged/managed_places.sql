-- Count the managed objects of an environment by state, provider configuration, type, account and
-- region.
--
-- An object whose attributes name no account gets provider_account, which is the first of:
-- 1. the only account that the other objects of its provider configuration name, as in
--    kl.inventory;
-- 2. the account for which the provider is configured, if kl.begin_listing has recorded it.
-- Regions and provider_region follow the same rule. Each account and region column may be null.
create or replace function kl_internal.managed_places(p_environment_id uuid)
returns table (
    state_id          uuid,
    state_name        text,
    provider          text,
    type              text,
    objects           bigint,
    account           text,
    region            text,
    provider_account  text,
    provider_region   text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
declare
    v_state_ids constant uuid[] := array(
        select state.id
        from kl_internal.states as state
        where state.environment_id = p_environment_id
    );
begin
    return query
    -- Read current_resources directly, because kl.inventory would read all objects twice.
    with counted as materialized (
        select
            object.state_id, object.state_name, object.provider, object.mode, object.type,
            object.account, object.region, count(*) as objects
        from kl_internal.current_resources as object
        where object.state_id = any (v_state_ids)
        group by
            object.state_id, object.state_name, object.provider, object.mode, object.type,
            object.account, object.region
    ),
    agreed as (
        select
            counted.state_id, counted.provider,
            case when count(distinct counted.account) = 1 then min(counted.account) end as account,
            case when count(distinct nullif(counted.region, 'global')) = 1
                then min(nullif(counted.region, 'global'))
            end as region
        from counted
        group by counted.state_id, counted.provider
    )
    select
        counted.state_id, counted.state_name, counted.provider, counted.type, counted.objects,
        coalesce(counted.account, agreed.account, recorded.account),
        coalesce(counted.region, agreed.region, recorded.region),
        coalesce(agreed.account, recorded.account), coalesce(agreed.region, recorded.region)
    from counted
    left join agreed on agreed.state_id = counted.state_id and agreed.provider = counted.provider
    left join kl_internal.provider_places as recorded
        on recorded.state_id = counted.state_id and recorded.provider = counted.provider
    where counted.mode = 'managed';
end;
$$;
