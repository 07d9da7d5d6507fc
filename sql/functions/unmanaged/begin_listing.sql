-- A command lists each account and region once, however many root modules it refreshes, and in
-- however many processes. So it has an ID, and whichever provider comes first claims the lists.

create or replace function kl.needs_listing(p_state text, p_provider text, p_run_id uuid)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state constant kl_internal.states := kl_internal.find_listing_state(p_state);
begin
    return (select count(*) from kl_internal.listed_types) > (
        select count(distinct listing.type)
        from kl_internal.listings as listing
        where listing.environment_id = v_state.environment_id and listing.run_id = p_run_id
            and listing.account = (
                select agreed.account
                from kl_internal.agreed_locations as agreed
                where agreed.state_id = v_state.id and agreed.provider = p_provider
            )
    );
end;
$$;

comment on function kl.needs_listing(text, text, uuid) is
'Tell whether a provider configuration of a state may have anything left to list in this run.

False if its objects name one account, and the run has claimed every type there. The provider then
need not start. p_run_id: as for kl.begin_listing.
Raises: KL001, KL101, KL102, KL201, KL206.';

create or replace function kl.begin_listing(
    p_state    text,
    p_provider text,
    p_run_id   uuid,
    p_account  text,
    p_types    text[],
    p_regions  text[] default '{}'
)
returns table (region text, type text, field text, config jsonb)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
set jit = off
as $$
declare
    v_state   constant kl_internal.states := kl_internal.find_listing_state(p_state);
    v_regions text[];
begin
    perform kl_internal.require_release();
    if exists (
        select
        from unnest(p_regions || p_account) as given (name)
        where kl_internal.plain_name(given.name) is null
    ) then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'invalid account or region';
    end if;
    v_regions := kl_internal.regions_to_list(v_state.id, p_provider, p_account) || p_regions;
    perform kl_internal.lock_listings(v_state.environment_id);

    return query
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
        on conflict on constraint listings_pkey do update
        set run_id = p_run_id, attempted_at = now(), problem = 'unfinished'
        where listing.run_id <> p_run_id
        returning listing.region, listing.type
    )
    select claimed.region, claimed.type, listed.field, listed.config
    from claimed
    join kl_internal.listed_types as listed on listed.type = claimed.type
    order by claimed.region, claimed.type;

    perform kl_internal.forget_listings(v_state.environment_id, p_run_id);
end;
$$;

comment on function kl.begin_listing(text, text, uuid, text, text[], text[]) is
'Claim the lists that a provider should run to find unmanaged objects.

p_state, p_provider: a state, and the address of the provider configuration in it. p_run_id: the
client''s ID of the whole command; a list that it has claimed is not returned again. p_account: the
provider''s. p_types: those that the provider can list. p_regions: others than those with managed
objects. Returns the region or "global", the type, the field of its identity, and the arguments of
each list. End with kl.record_listing. Needs state:write and state:view for the whole environment.
Raises: KL001, KL101, KL102, KL201, KL206, KL309.';

-- The state through which a client lists. Raises: KL102 unless it may do so for the environment.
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
    -- The environment is in this database, so the others may be down.
    perform set_config('kl.local', 'on', true);
    return v_state;
end;
$$;

create or replace function kl_internal.lock_listings(p_environment_id uuid)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.unmatched_comparisons as comparison (environment_id)
    values (p_environment_id)
    on conflict (environment_id) do update set compared_at = comparison.compared_at;
$$;

-- The regions in which an account has managed objects. An object that names no account is in that
-- of its provider configuration. Raises: KL001 if the provider has another account's credentials.
create or replace function kl_internal.regions_to_list(
    p_state_id uuid,
    p_provider text,
    p_account  text
)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set jit = off
as $$
declare
    v_is_known boolean;
    v_regions  text[];
begin
    select count(*) > 0, array_agg(distinct place.region) filter (where place.region is not null)
    into v_is_known, v_regions
    from kl_internal.managed_places as place
    where place.is_listable
        and place.environment_id = (
            select state.environment_id from kl_internal.states as state where state.id = p_state_id
        )
        and p_account = coalesce(place.account, case
            when place.state_id = p_state_id and place.provider = p_provider then p_account
        end);
    if not v_is_known then
        -- Everything in that account would look unmanaged.
        raise exception using
            errcode = 'KL001', detail = json_build_object('account', p_account),
            message = format(
                'the credentials are for account %s, in which no state has an object', p_account
            );
    end if;
    return coalesce(v_regions, '{}');
end;
$$;

-- Nothing lists a retired account again, or a mistyped region. So a place without managed objects
-- is forgotten 30 days after its last listing, or by the next run if no list has succeeded there.
create or replace function kl_internal.forget_listings(p_environment_id uuid, p_run_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set jit = off
as $$
begin
    with managed as materialized (
        select distinct place.account, place.region
        from kl_internal.managed_places as place
        where place.environment_id = p_environment_id and place.is_listable
    )
    delete from kl_internal.listings as listing
    where listing.environment_id = p_environment_id and listing.run_id <> p_run_id
        and (listing.listed_at is null or listing.attempted_at < now() - interval '30 days')
        and not exists (
            select
            from managed
            where coalesce(managed.account, listing.account) = listing.account
                and listing.region in (managed.region, 'global')
        );
end;
$$;
