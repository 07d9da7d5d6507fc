create or replace view kl.listings
with (security_barrier)
as
select
    environment.name as environment, listing.account, listing.region, listing.type,
    listing.listed_at, listing.attempted_at, listing.problem
from kl_internal.visible_environments as environment
cross join lateral (
    select listing.*
    from kl_internal.listings as listing
    where listing.environment_id = environment.id
        and listing.type <> all (kl_internal.skipped_types(environment.id))
    offset 0  -- blocks filter pushdown, or EXPLAIN would count other environments' rows
) as listing;

comment on view kl.listings is
'One row for each account, region and type that kl refresh -unmanaged has tried to list.

kl.listing_gaps also names the accounts and regions that were never tried. Reading needs state:view
for the whole environment.';
comment on column kl.listings.environment is 'The Kilolock environment, as WORKSPACE/ENVIRONMENT.';
comment on column kl.listings.account is 'The AWS account.';
comment on column kl.listings.region is 'The region, or global.';
comment on column kl.listings.type is 'The resource type.';
comment on column kl.listings.listed_at is
'When the last successful attempt began. Null if there was none.';
comment on column kl.listings.attempted_at is 'When the last attempt began.';
comment on column kl.listings.problem is
'Null if the last attempt succeeded. Otherwise failed, cut (too many objects), incomplete (the
result had none of the managed objects, so a permission may be missing) or unfinished (it is
running, or was stopped).';

create or replace view kl.listing_gaps
with (security_barrier)
as
select environment.name as environment, gap.cause, gap.message
from kl_internal.visible_environments as environment
cross join lateral kl_internal.gaps_of(environment.id) as gap
where environment.database is null;

comment on view kl.listing_gaps is
'One row for each thing that the search for unmanaged objects has not looked at.

cause: a value of kl.listings.problem; "outdated" if the last search is over 8 days old; "never
listed" for an account or a region with managed objects; "encrypted" for states whose objects are
unreadable, and so may be reported as unmanaged; or "types" for the resource types and regions that
are not searched.
Reading needs state:view for the whole environment.';

create or replace function kl.unmanaged_gaps(p_environment text default null)
returns setof kl.listing_gaps
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- it may have been turned off for the user's query
as $$
declare
    v_environments constant text[] := array(
        select viewed.name from kl_internal.viewed_environments(p_environment) as viewed
    );
begin
    return query
    with gaps as materialized (
        select gap.* from kl.listing_gaps as gap where gap.environment = any (v_environments)
    )
    select gap.*
    from (
        select gaps.* from gaps
        union all
        select null, 'never listed', 'nothing was listed; run: kl refresh -unmanaged'
        where not exists (select from gaps where gaps.cause = 'never listed') and not exists (
            select from kl.listings as listing where listing.environment = any (v_environments)
        )
    ) as gap
    order by gap.cause = 'types', gap.environment, gap.message collate "C";
end;
$$;

comment on function kl.unmanaged_gaps(text) is
'List the rows of kl.listing_gaps, and one without an environment if nothing was ever listed.

p_environment: as for kl.list_unmanaged.
Raises: KL101, KL102, KL206.
Tags: analysts, report.';

-- Return the rows of kl.listing_gaps for one environment. A "list" is a provider's enumeration of
-- one resource type in one account and region.
create or replace function kl_internal.gaps_of(p_environment_id uuid)
returns table (cause text, message text)
language plpgsql stable rows 3
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
begin
    return query
    with managed as materialized (
        select
            place.*, kl_internal.is_listable_cloud(place.type) as is_listable,
            place.type in (select owner.type from kl_internal.owning_types as owner) as has_list
        from kl_internal.managed_places(p_environment_id) as place
    ),
    -- The accounts and regions that should be listed. An account counts only if a provider
    -- configuration works in it, or it has a managed object of a listed type. Any other account may
    -- be a partner's, which only appears in the ARN of an attachment or a share.
    wanted as (
        select distinct managed.account, managed.region
        from managed
        where managed.is_listable and managed.account in (
            select own.account
            from managed as own
            where own.has_list or own.account = own.provider_account
        )
    ),
    types as (
        select managed.type, managed.has_list, sum(managed.objects) as objects
        from managed
        group by managed.type, managed.has_list
    )
    -- Report four kinds of gap: lists with a problem, states whose account is unknown, encrypted
    -- states, and a summary of the types and regions that are not searched.
    select problem.cause, problem.message
    from kl_internal.list_problems(
        p_environment_id, (select jsonb_agg(wanted) from wanted)
    ) as problem

    union all
    select 'never listed', format(
        '%s: never listed, as far as is known: no object names its account; run kl refresh'
            ' -unmanaged there',
        kl_internal.first_names(array_agg(distinct managed.state_name))
    )
    from managed
    where managed.is_listable and managed.account is null
    having count(*) > 0

    union all
    select 'encrypted', format(
        '%s: encrypted, so its objects may count as unmanaged',
        kl_internal.first_names(array_agg(state.name order by state.name))
    )
    from kl_internal.states as state
    cross join lateral kl_internal.version_of(state.id, state.version_no) as version
    where state.environment_id = p_environment_id and state.deleted_at is null and version.encrypted
    having count(*) > 0

    union all
    select 'types', format(
        'only %s types of AWS can be listed, and %s; %s of %s managed types have no list%s%s;'
            ' the lists of %s silently skip what the role may not read',
        (select count(*) from kl_internal.listed_types),
        (
            select coalesce(
                'only in ' || string_agg(distinct listing.region, ', '), 'no region was searched'
            )
            from kl_internal.listings as listing
            where listing.environment_id = p_environment_id and listing.region <> 'global'
        ),
        count(*) filter (where not types.has_list), count(*),
        ': ' || kl_internal.first_names(
            array_agg(types.type order by types.objects desc, types.type)
                filter (where not types.has_list)
        ),
        '; ignore rules skip '
            || kl_internal.first_names(nullif(kl_internal.skipped_types(p_environment_id), '{}')),
        (
            select string_agg(listed.type, ', ' order by listed.type)
            from kl_internal.listed_types as listed
            where listed.skips_unreadable
        )
    )
    from types
    having count(*) > 0;
end;
$$;

-- Describe the lists that are unsuccessful or outdated, and those that never ran in p_places
-- ([{"account", "region"}]). Lists with the same problem share a message. It names their types only
-- if the problem does not affect all types of the account and region.
create or replace function kl_internal.list_problems(p_environment_id uuid, p_places jsonb)
returns table (cause text, message text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with lists as (
        select
            listing.account, listing.region, listing.type,
            coalesce(listing.problem, case
                when kl_internal.is_outdated(listing.listed_at) then 'outdated'
            end) as problem
        from kl_internal.listings as listing
        where listing.environment_id = p_environment_id
            and listing.type <> all (kl_internal.skipped_types(p_environment_id))
    ),
    missing as (
        select given.account, place.region, listed.type
        from jsonb_to_recordset(p_places) as given (account text, region text)
        cross join lateral (values (given.region), ('global')) as place (region)
        join kl_internal.listed_types as listed on listed.is_global = (place.region = 'global')
        where listed.type <> all (kl_internal.skipped_types(p_environment_id))
        except
        select lists.account, lists.region, lists.type from lists
    ),
    problems as (
        select
            list.problem, list.account, list.region,
            case when count(*) < sum(count(*)) over (partition by list.account, list.region)
                then kl_internal.first_names(array_agg(list.type order by list.type))
            end as types
        from (
            select lists.* from lists union all select missing.*, 'never listed' from missing
        ) as list
        group by list.problem, list.account, list.region
    )
    select problem.problem, format(
        '%s%s %s: %s', problem.types || ' in ', problem.account,
        kl_internal.first_names(array_agg(problem.region order by problem.region)),
        kl_internal.describe_list_problem(problem.problem)
    )
    from problems as problem
    where problem.problem is not null
    group by problem.problem, problem.account, problem.types;
$$;

-- Whether a list is too old. The limit gives a weekly job one spare day. Inlined.
create or replace function kl_internal.is_outdated(p_listed_at timestamptz)
returns boolean
language sql stable
as $$
    select p_listed_at < now() - interval '8 days';
$$;

create or replace function kl_internal.describe_list_problem(p_problem text)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case p_problem
        when 'failed' then 'the last list failed; the log of kl refresh says why'
        when 'cut' then 'the last list was cut, because there are too many objects'
        when 'incomplete' then 'the last list may be incomplete: it had none of the managed'
            ' objects, so they are gone, or the role lacks a permission'
        when 'outdated' then 'the last list is outdated; run kl refresh -unmanaged there'
        when 'unfinished' then 'the last list is still running, or was stopped'
        else format(
            'never listed; run kl refresh -unmanaged with %s or later',
            (select max(listed.tested_release) from kl_internal.listed_types as listed)
        )
    end;
$$;

-- Return the warnings that kl.query_notices adds to a query of unmanaged objects, one for each gap.
-- A caller who may view no whole environment sees no unmanaged objects, so return the permission
-- error as a warning that explains the empty result.
create or replace function kl_internal.describe_unlisted(p_environment text)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select 'results may be incomplete: ' || gap.message
    from kl.unmanaged_gaps(p_environment) as gap;
exception
    when sqlstate 'KL102' then
        return next 'results may be incomplete: ' || sqlerrm;
end;
$$;
