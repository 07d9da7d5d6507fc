-- A "list" is a provider's enumeration of one resource type in one account and region. A command
-- runs each list once, however many root modules and processes it has. Its processes share a run
-- ID, and the first provider configuration that reaches an account claims the lists under that ID.
--
-- The first configuration may have few permissions, such as an alias for one DNS zone. So if more
-- than half of an account's lists have failed, the next configuration that reaches the account
-- retries the failed and incomplete ones.

create or replace function kl.needs_listing(p_state text, p_provider text, p_run_id uuid)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   constant kl_internal.states := kl_internal.find_listing_state(p_state);
    v_account constant text := (
        select agreed.account
        from kl_internal.agreed_locations(v_state.id) as agreed
        where agreed.provider = p_provider
    );
    v_claimed constant bigint := (
        select count(distinct listing.type)
        from kl_internal.listings as listing
        where listing.environment_id = v_state.environment_id and listing.account = v_account
            and listing.run_id = p_run_id
    );
begin
    -- Return true if some types are neither claimed nor skipped by ignore rules, or if a retry is
    -- due.
    return v_claimed + cardinality(kl_internal.skipped_types(v_state.environment_id))
            < (select count(*) from kl_internal.listed_types)
        or kl_internal.has_mostly_failed(v_state.environment_id, v_account, p_run_id);
end;
$$;

comment on function kl.needs_listing(text, text, uuid) is
'Tell whether a provider configuration of a state may have anything left to list in this run.

A list enumerates the cloud objects of one type, account and region. False means that the provider
need not start: the run has already claimed every type in the configuration''s account, and at most
half of those lists have failed. That account is known only if the configuration''s objects name
exactly one. p_run_id: as for kl.begin_listing.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.begin_listing(
    p_state        text,
    p_provider     text,
    p_run_id       uuid,
    p_account      text,
    p_region       text,
    p_types        text[],
    p_regions      text[] default '{}',
    p_is_confirmed boolean default false
)
returns table (region text, type text, field text, arn_prefix text, config jsonb)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   constant kl_internal.states := kl_internal.find_listing_state(p_state);
    v_regions text[];
    v_retries boolean;
begin
    perform kl_internal.require_release();
    if exists (
        select
        from unnest(p_regions || p_region || p_account) as given (name)
        where kl_internal.plain_name(given.name) is null
    ) then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'invalid account or region';
    end if;
    insert into kl_internal.provider_places (state_id, provider, account, region)
    select v_state.id, p_provider, p_account, p_region
    where p_is_confirmed
    on conflict on constraint provider_places_pkey do update
    set account = p_account, region = p_region;
    v_regions := kl_internal.regions_to_list(v_state.environment_id, p_account) || p_regions;
    perform kl_internal.lock_listings(v_state.environment_id);
    v_retries := kl_internal.has_mostly_failed(v_state.environment_id, p_account, p_run_id);

    return query
    -- Claim each list by writing the run ID to its row. Skip a list that this run has already
    -- claimed, unless it is to be retried.
    with claimed as (
        insert into kl_internal.listings as listing (
            environment_id, account, region, type, run_id, attempted_at, problem
        )
        select distinct
            v_state.environment_id, p_account, place.region, listed.type, p_run_id, now(),
            'unfinished'
        from unnest(v_regions || 'global'::text) as place (region)
        join kl_internal.listed_types as listed on listed.is_global = (place.region = 'global')
        where listed.type = any (p_types)
            and listed.type <> all (kl_internal.skipped_types(v_state.environment_id))
        on conflict on constraint listings_pkey do update
        set run_id = p_run_id, attempted_at = now(), problem = 'unfinished'
        where listing.run_id <> p_run_id
            or v_retries and listing.problem in ('failed', 'incomplete')
        returning listing.region, listing.type
    )
    select claimed.region, claimed.type, listed.field, listed.arn_prefix, listed.config
    from claimed
    join kl_internal.listed_types as listed on listed.type = claimed.type
    order by claimed.region, claimed.type;

    perform kl_internal.forget_listings(v_state.environment_id, p_account, p_run_id);
end;
$$;

comment on function kl.begin_listing(text, text, uuid, text, text, text[], text[], boolean) is
'Claim the lists that a provider should run to find unmanaged objects.

A list enumerates the cloud objects of one type, account and region. p_state, p_provider: a state,
and the address of the provider configuration in it. p_run_id: the client''s ID of the whole
command; a command gets a list twice only if most lists of the account have failed. p_account,
p_region: where the provider is configured to work. p_types: the types that it can list. p_regions:
regions to list in addition to those with managed objects. p_is_confirmed: a refresh has just found
all objects of the state, so those that name no account or region are in p_account and p_region.
Returns one row for each claimed list. region: a region or "global". field: the attribute that holds
an object''s import ID. arn_prefix: the service and the text before that ID in an ARN, such as
ec2:vpc/. config: the arguments to pass to the provider. End with kl.record_listing. Needs
state:write and state:view for the whole environment.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.
Tags: private.';

-- Find the state whose provider runs the lists. Raises: KL102 unless the caller has state:write and
-- state:view for its whole environment.
create or replace function kl_internal.find_listing_state(p_state text)
returns kl_internal.states
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state constant kl_internal.states := kl_internal.find_state(p_state, 'state:write');
begin
    perform kl_internal.require_whole_environment(v_state.environment_id, 'state:write');
    perform kl_internal.require_whole_environment(v_state.environment_id, 'state:view');
    return v_state;
end;
$$;

-- Whether more than half of the lists that a run has claimed in an account have failed.
create or replace function kl_internal.has_mostly_failed(
    p_environment_id uuid,
    p_account        text,
    p_run_id         uuid
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select count(*) filter (where listing.problem = 'failed') > count(*) / 2
    from kl_internal.listings as listing
    where listing.environment_id = p_environment_id and listing.account = p_account
        and listing.run_id = p_run_id;
$$;

-- Serialize changes to an environment's lists, by locking its row of unmatched_comparisons until
-- the transaction ends. The row is created if it is missing.
create or replace function kl_internal.lock_listings(p_environment_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.unmatched_comparisons as comparison (environment_id)
    values (p_environment_id)
    on conflict (environment_id) do update set compared_at = comparison.compared_at;
$$;

-- The regions in which an account has managed objects. Raises: KL001 if it has none at all.
create or replace function kl_internal.regions_to_list(p_environment_id uuid, p_account text)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_regions constant text[] := array(
        select distinct place.region
        from kl_internal.managed_places(p_environment_id) as place
        where kl_internal.is_listable_cloud(place.type) and place.account = p_account
    );
begin
    if v_regions = '{}' then
        -- Refuse to list this account, because every object in it would look unmanaged.
        raise exception using
            errcode = 'KL001', detail = json_build_object('account', p_account),
            message = format(
                'the credentials are for account %s, in which no state has an object', p_account
            );
    end if;
    return array_remove(v_regions, null);
end;
$$;

-- Delete the lists that no run will repeat, such as those of a retired account or a mistyped
-- region. First delete p_account's lists of the types that ignore rules skip. Then, in accounts and
-- regions without managed objects, delete each list of another run if:
-- - its last attempt is too old (kl_internal.is_outdated); or
-- - it belongs to p_account, has failed, and has never succeeded.
create or replace function kl_internal.forget_listings(
    p_environment_id uuid,
    p_account        text,
    p_run_id         uuid
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.listings as listing
    where listing.environment_id = p_environment_id and listing.account = p_account
        and listing.type = any (kl_internal.skipped_types(p_environment_id));

    delete from kl_internal.listings as listing
    where listing.environment_id = p_environment_id and listing.run_id <> p_run_id
        and (
            kl_internal.is_outdated(listing.attempted_at)
            or listing.account = p_account and listing.listed_at is null
                and listing.problem = 'failed'
        )
        and (listing.account, listing.region) not in (
            select wanted.account, wanted.region
            from kl_internal.managed_places(p_environment_id) as place
            cross join lateral (
                values (place.account, place.region), (place.account, 'global')
            ) as wanted (account, region)
            where wanted.account is not null and wanted.region is not null
        );
$$;
