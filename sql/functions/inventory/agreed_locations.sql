-- An object whose attributes contain no account gets the "agreed" account: the only account that
-- the other objects of its state and provider configuration name. If they name several, there is no
-- agreement. Regions follow the same rule, but "global" does not count as a region.

-- Whether an object may get the agreed account and region. Google's access grants, and objects of a
-- folder, organization or billing account, may not: a configuration of that provider is not tied to
-- one project, so they can be anywhere. p_id: the attribute id, or null if a plan does not know it
-- yet. Inlined.
create or replace function kl_internal.shares_location(p_type text, p_id text)
returns boolean
language sql immutable parallel safe
as $$
    select not p_type ^@ 'google_' or not (
        p_type ~ '_iam_(member|binding|policy|audit_config)|_(access|access_control|acl)$'
        or p_type ~ '_(folder|org|organization|billing)(_|$)'
        or p_type ^@ any ('{
            google_access_context_manager_, google_cloud_identity_, google_compute_firewall_policy,
            google_iam_workforce_, google_tags_
        }')
        or coalesce(p_id ^@ any ('{folders/,organizations/,billingAccounts/}'), false)
    );
$$;

-- The current agreed account and region of each provider configuration of a state. Each is null
-- unless the configuration's objects name exactly one. location_cache stores the result.
create or replace function kl_internal.agreed_locations(p_state_id uuid)
returns table (provider text, account text, region text)
language plpgsql stable rows 1
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    select
        named.provider,
        case when min(named.account) = max(named.account) then min(named.account) end,
        case when min(named.region) = max(named.region) then min(named.region) end
    from (
        select distinct object.provider, object.account, nullif(object.region, 'global') as region
        from kl_internal.current_resources as object
        where object.state_id = p_state_id
    ) as named
    where kl_internal.indexable(named.provider) is not null
    group by named.provider;
end;
$$;

-- location_cache with the names of the states, so that a query of one state reads only its rows.
-- The DISTINCT proves to the planner that a join finds at most one row.
create or replace view kl_internal.cached_locations as
select distinct on (stored.state_id, state.name, stored.provider)
    stored.state_id, state.name as state_name, stored.provider, stored.account, stored.region
from kl_internal.location_cache as stored
join kl_internal.states as state on state.id = stored.state_id;

-- The rows that replace those of location_cache while a state's summary is outdated. Each group has
-- one row. The grouping proves that to the planner, which can then remove an unused join.
create or replace view kl_internal.uncached_locations as
select
    state.id as state_id, state.name as state_name, agreed.provider, min(agreed.account) as account,
    min(agreed.region) as region
from kl_internal.unsummarized_states as state
cross join lateral kl_internal.agreed_locations(state.id) as agreed
group by state.id, state.name, agreed.provider
order by count(*);  -- a sort materializes the rows, so a nested loop does not recompute them

-- The history of the agreed account and region: one row for each range of versions in which both
-- stay the same. The ranges of a provider configuration leave no gaps.
--
-- Example: v1 adds 3 objects in account A, v4 adds 1 in B, and v6 removes the 3. Then A is named in
-- [1,6) and B in [4,), so the agreement is A in [1,4), none in [4,6), and B in [6,).
create or replace view kl_internal.past_agreed_locations as
-- Read by how much each version changed the number of objects in each account and region: from
-- location_counts, or computed now if the version is not indexed yet. Running totals then give the
-- versions in which each account and region is named.
with differences as (
    select counted.*, state.name as state_name
    from kl_internal.location_counts as counted
    join kl_internal.permitted_states as state on state.id = counted.state_id
    left join kl_internal.queued_changes as queued on queued.state_id = state.id
    where (queued.versions @> counted.version_no) is not true
    union all
    select
        version.state_id, version.version_no, counted.difference, counted.provider, counted.kind,
        counted.value, version.state_name
    from kl_internal.unindexed_versions() as version
    cross join lateral kl_internal.count_locations(version.state_id, version.version_no) as counted
),
totals as (
    select
        step.state_id, step.state_name, step.provider, step.kind, step.value,
        sum(step.difference) over history as objects,
        int8range(step.version_no, lead(step.version_no) over history) as versions
    from differences as step
    window history as (
        partition by step.state_id, step.state_name, step.provider, step.kind, step.value
        order by step.version_no
    )
),
named as (
    select
        total.state_id, total.state_name, total.provider, total.kind, total.value,
        range_agg(total.versions) as versions
    from totals as total
    where total.objects > 0
    group by total.state_id, total.state_name, total.provider, total.kind, total.value
),
configurations as (
    select
        named.state_id, named.state_name, named.provider, array_agg(named.kind) as kinds,
        array_agg(named.value) as names, array_agg(named.versions) as versions
    from named
    group by named.state_id, named.state_name, named.provider
)
select
    configuration.state_id, configuration.state_name, configuration.provider, series.account,
    series.region, series.versions,
    (
        select version.created_at
        from kl_internal.state_versions as version
        where version.state_id = configuration.state_id
            and version.version_no = lower(series.versions)
    ) as valid_from,
    (
        select version.created_at
        from kl_internal.state_versions as version
        where version.state_id = configuration.state_id
            and version.version_no = upper(series.versions)
    ) as valid_to
from configurations as configuration
cross join lateral kl_internal.agreements(
    configuration.kinds, configuration.names, configuration.versions
) as series
order by valid_from, valid_to;  -- a sort materializes the rows, so no nested loop recomputes them

-- The version ranges of one provider configuration, each with its agreed account and region. The
-- arrays are parallel: 'account' or 'region', its name, and the versions in which objects name it.
create or replace function kl_internal.agreements(
    p_kinds    text[],
    p_values   text[],
    p_versions int8multirange[]
)
returns table (account text, region text, versions int8range)
language plpgsql immutable rows 1
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with boundaries (version_no) as (
        select 1
        union
        select unnest(array[lower(span.versions), upper(span.versions)])
        from unnest(p_versions) as named (versions)
        cross join lateral unnest(named.versions) as span (versions)
    ),
    spans as (
        select
            array_agg(named.value) filter (where named.kind = 'account') as accounts,
            array_agg(named.value) filter (where named.kind = 'region') as regions,
            int8range(
                boundary.version_no, lead(boundary.version_no) over (order by boundary.version_no)
            ) as versions
        from boundaries as boundary
        left join unnest(p_kinds, p_values, p_versions) as named (kind, value, versions)
            on named.versions @> boundary.version_no
        where boundary.version_no is not null
        group by boundary.version_no
    )
    select
        case when cardinality(span.accounts) = 1 then span.accounts[1] end,
        case when cardinality(span.regions) = 1 then span.regions[1] end,
        unnest(range_agg(span.versions))
    from spans as span
    group by 1, 2;
end;
$$;

-- Compute one version's rows of kl_internal.location_counts: by how much the version changed the
-- number of objects that name each account and region. For example, a version that adds 3 objects
-- in an account and removes 1 has the difference 2 for that account.
create or replace function kl_internal.count_locations(p_state_id uuid, p_version_no bigint)
returns setof kl_internal.location_counts
language plpgsql stable rows 2
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set enable_mergejoin = off  -- a merge join would read the whole state for each object
set enable_hashjoin = off  -- a hash join would read the whole state for each object
set enable_memoize = off  -- Memoize would hash each object's attributes, and none repeat
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_version constant kl_internal.state_versions := (
        select version from kl_internal.version_of(p_state_id, p_version_no) as version
    );
begin
    return query
    select
        p_state_id, p_version_no, sum(written.difference),
        coalesce(object.provider, block.provider), named.kind, named.value
    from (
        select unnest(kl_internal.opened_ids(v_version)), 1
        union all
        select unnest(kl_internal.closed_ids(v_version, p_version_no - 1)), -1
    ) as written (id, difference)
    cross join lateral kl_internal.object_of(p_state_id, written.id) as object
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block
    cross join lateral (
        select shown.attributes
        from kl_internal.shown_objects as shown
        where shown.state_id = p_state_id and shown.id = written.id
        offset 0
    ) as shown
    cross join lateral (
        values
            ('account', kl_internal.object_account(block.mode, block.type, shown.attributes)),
            (
                'region',
                nullif(
                    kl_internal.object_region(block.mode, block.type, shown.attributes), 'global'
                )
            )
    ) as named (kind, value)
    where named.value is not null
    group by coalesce(object.provider, block.provider), named.kind, named.value
    having sum(written.difference) <> 0;
end;
$$;
