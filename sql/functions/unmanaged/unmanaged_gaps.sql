create or replace view kl.listings
with (security_barrier)
as
select
    environment.name as environment, listing.account, listing.region, listing.type,
    listing.listed_at, listing.attempted_at, listing.problem
from kl_internal.visible_environments as environment
join kl_internal.listings as listing on listing.environment_id = environment.id;

comment on view kl.listings is
'One row for each account, region and type that kl refresh -unmanaged has tried to list.

kl.unmanaged_gaps also names the places that have no row. Reading needs state:view for the whole
environment.';
comment on column kl.listings.environment is 'The Kilolock environment, as WORKSPACE/ENVIRONMENT.';
comment on column kl.listings.account is 'The AWS account.';
comment on column kl.listings.region is 'The region, or global.';
comment on column kl.listings.type is 'The resource type.';
comment on column kl.listings.listed_at is
'When the last successful list began. Null if there was none.';
comment on column kl.listings.attempted_at is 'When the last attempt began.';
comment on column kl.listings.problem is
'Null if the last attempt succeeded. Otherwise failed, cut (too many objects), incomplete (it named
none of the managed objects) or unfinished (it is running, or was stopped).';

create or replace function kl.unmanaged_gaps(p_environment text default null)
returns table (environment text, cause text, message text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the query before it may have run without
set jit = off
as $$
declare
    v_ids     constant uuid[] := array(
        select viewed.id from kl_internal.viewed_environments(p_environment) as viewed
    );
    v_types   constant bigint := (select count(*) from kl_internal.listed_types);
    v_release constant text := (
        select max(listed.tested_release) from kl_internal.listed_types as listed
    );
begin
    return query
    with viewed as (
        select named.* from kl_internal.named_environments as named where named.id = any (v_ids)
    ),
    managed as materialized (
        select viewed.name as environment, place.*
        from viewed
        join kl_internal.managed_places as place on place.environment_id = viewed.id
    ),
    lists as materialized (
        select listing.*
        from viewed
        join kl.listings as listing on listing.environment = viewed.name
    ),
    -- Each account with managed objects also has global ones.
    wanted as (
        select distinct managed.environment, managed.account, place.region
        from managed
        cross join lateral (values (managed.region), ('global')) as place (region)
        where managed.is_listable and place.region is not null
    ),
    attempts as (
        select list.environment, list.account, list.region, list.type, list.problem
        from lists as list
        union all
        select wanted.environment, wanted.account, wanted.region, listed.type, 'never listed'
        from wanted
        join kl_internal.listed_types as listed on listed.is_global = (wanted.region = 'global')
        where not exists (
            select
            from lists as list
            where (list.environment, list.region, list.type)
                    = (wanted.environment, wanted.region, listed.type)
                and list.account = coalesce(wanted.account, list.account)
        )
    ),
    problems as (
        select
            attempt.environment, attempt.problem, attempt.account, attempt.region,
            case when count(*) < sum(count(*)) over place then kl_internal.first_names(
                array_agg(attempt.type order by attempt.type)
            ) end as types
        from attempts as attempt
        group by attempt.environment, attempt.problem, attempt.account, attempt.region
        window place as (partition by attempt.environment, attempt.account, attempt.region)
    ),
    managed_types as (
        select
            managed.type, sum(managed.objects) as objects,
            managed.type in (select owner.type from kl_internal.owning_types as owner) as has_list
        from managed
        group by managed.type
    )
    select gap.environment, gap.cause, gap.message
    from (
        select
            1, problem.environment, problem.problem,
            format(
                '%s%s %s: %s', problem.types || ' in ',
                coalesce(problem.account, 'an unknown account,'),
                kl_internal.first_names(array_agg(problem.region order by problem.region)),
                kl_internal.describe_list_problem(problem.problem, v_release)
            )
        from problems as problem
        where problem.problem is not null
        group by problem.environment, problem.problem, problem.account, problem.types

        union all
        select 2, null, 'never listed', 'nothing was listed; run: kl refresh -unmanaged'
        where not exists (select from attempts)

        union all
        select
            3, viewed.name, 'encrypted',
            format(
                '%s: encrypted, so the objects there count as unmanaged',
                kl_internal.first_names(array_agg(state.short_name order by state.short_name))
            )
        from viewed
        join kl.states as state on state.env_public_id = viewed.public_id and state.encrypted
        group by viewed.name

        union all
        select
            4, null, 'types',
            format(
                'only %s types of AWS are listed; %s of %s managed types have no list%s', v_types,
                count(*) filter (where not managed.has_list), count(*),
                ': ' || kl_internal.first_names(
                    array_agg(managed.type order by managed.objects desc, managed.type)
                        filter (where not managed.has_list)
                )
            )
        from managed_types as managed
    ) as gap (rank, environment, cause, message)
    order by gap.rank, gap.environment, gap.message collate "C";
end;
$$;

comment on function kl.unmanaged_gaps(text) is
'List what the search for unmanaged objects has not looked at.

cause: a problem of kl.listings; "never listed" for an account or a region with managed objects;
"encrypted" for states whose objects cannot be subtracted; or "types", which is always there.
environment: null if the row is about all. p_environment: as for kl.list_unmanaged.
Raises: KL101, KL102, KL206.';

create or replace function kl_internal.describe_list_problem(p_problem text, p_release text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case p_problem
        when 'failed' then 'the last list failed; the log of kl refresh says why'
        when 'cut' then 'the last list was cut, because there are too many objects'
        when 'incomplete' then 'the last list was incomplete: it had none of the managed objects,'
            ' so the role may lack a permission'
        when 'unfinished' then 'the last list is still running, or was stopped'
        else format('never listed; run kl refresh -unmanaged with %s or later', p_release)
    end;
$$;

-- Where the managed objects are, as the inventory shows it. account and region may be null.
create or replace view kl_internal.managed_places as
select
    environment.id as environment_id, counted.*, counted.type ^@ 'aws_' as is_listable
from (
    select
        object.state_id, object.provider, object.type, object.account, object.region,
        count(*) as objects
    from kl.inventory as object
    group by object.state_id, object.provider, object.type, object.account, object.region
) as counted
join kl.states as state on state.state_id = counted.state_id
join kl_internal.environments as environment on environment.public_id = state.env_public_id;

-- The lines of kl.query_notices for the views of unmanaged objects. A caller who may view no whole
-- environment gets no rows from them, and is told why.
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
