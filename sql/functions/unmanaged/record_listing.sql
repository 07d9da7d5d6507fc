create or replace function kl.record_listing(
    p_state   text,
    p_run_id  uuid,
    p_account text,
    p_lists   jsonb
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment_id constant uuid := (kl_internal.find_listing_state(p_state)).environment_id;
begin
    perform kl_internal.lock_listings(v_environment_id);
    perform kl_internal.drop_gained_objects(v_environment_id);
    perform kl_internal.store_lists(v_environment_id, p_run_id, p_account, p_lists);
end;
$$;

comment on function kl.record_listing(text, uuid, text, jsonb) is
'Store the cloud objects that a provider has found, and that no state of the environment has.

A list enumerates the cloud objects of one type, account and region. p_state, p_run_id, p_account:
as for kl.begin_listing. p_lists: some or all of the claimed lists, as [{"region", "type",
"objects": [{"id", "name", "tags"}]}]. A list without the field "objects" has failed, unless it has
"problem": "cut" (too many objects). Only a list that has succeeded removes rows of kl.unmanaged
that it no longer contains. A list that a later run has claimed is ignored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.record_failed_listing(p_state text, p_provider text, p_run_id uuid)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   constant kl_internal.states := kl_internal.find_listing_state(p_state);
    v_account constant text := (
        select min(place.provider_account)
        from kl_internal.managed_places(v_state.environment_id) as place
        where place.state_id = v_state.id and place.provider = p_provider
    );
    v_regions text[];
begin
    -- Record nothing if the account is unknown: kl.listing_gaps already reports that state.
    if v_account is null then
        return;
    end if;
    v_regions := kl_internal.regions_to_list(v_state.environment_id, v_account) || 'global'::text;
    perform kl_internal.lock_listings(v_state.environment_id);
    update kl_internal.listings as listing
    set problem = 'failed', attempted_at = now()
    where listing.environment_id = v_state.environment_id and listing.run_id <> p_run_id
        and listing.problem is null
        and listing.account = v_account and listing.region = any (v_regions);
end;
$$;

comment on function kl.record_failed_listing(text, text, uuid) is
'Record that a provider has failed before it could claim any list.

The successful rows of kl.listings for its account become "failed", if they are global or in a
region with managed objects. Rows that another provider of this run claims are the exception. The
arguments are those of kl.begin_listing.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Delete from kl_internal.unmatched_objects the objects that have entered a state since the last
-- call, as by an import. Record each state's current version, so that kl.unmanaged only has to
-- check later ones.
create or replace function kl_internal.drop_gained_objects(p_environment_id uuid)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate either side
as $$
declare
    -- Read the time and the versions before the delete, so that a version that is written
    -- concurrently is compared again later, and not missed.
    v_now      constant timestamptz := clock_timestamp();
    v_versions constant jsonb := (
        select coalesce(jsonb_object_agg(state.id, state.version_no), '{}')
        from kl_internal.states as state
        where state.environment_id = p_environment_id and state.deleted_at is null
    );
begin
    delete from kl_internal.unmatched_objects as object
    where object.environment_id = p_environment_id and not exists (
        select
        from kl_internal.still_unmatched(p_environment_id) as kept
        where (kept.account, kept.region, kept.type, kept.resource_id)
            = (object.account, object.region, object.type, object.resource_id)
    );
    update kl_internal.unmatched_comparisons as comparison
    set compared_at = v_now, versions = v_versions
    where comparison.environment_id = p_environment_id;
end;
$$;

-- Store the results of the lists that this run has claimed. A "list" is a provider's enumeration of
-- one type in one account and region. Save the listed objects that no state has, delete the stored
-- ones that a successful list no longer shows as unmanaged, and record each list's outcome.
-- p_lists: as for kl.record_listing.
create or replace function kl_internal.store_lists(
    p_environment_id uuid,
    p_run_id         uuid,
    p_account        text,
    p_lists          jsonb
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate what the arguments contain
as $$
begin
    with list as materialized (
        select
            listed.*, listing.region, listing.attempted_at, listing.listed_at is null as is_first,
            given.objects, given.problem
        from jsonb_to_recordset(p_lists)
            as given (region text, type text, objects jsonb, problem text)
        join kl_internal.listed_types as listed on listed.type = given.type
        join kl_internal.listings as listing
            on listing.region = given.region and listing.type = given.type
        where listing.environment_id = p_environment_id and listing.account = p_account
            and listing.run_id = p_run_id and listing.problem = 'unfinished'
    ),
    seen as materialized (
        select distinct on (list.region, list.type, object.id)  -- a list can name an object twice
            list.region, list.type, list.has_unique_id, list.is_first, list.attempted_at,
            object.id, object.tags, coalesce(nullif(object.name, ''), object.id) as name,
            kl_internal.short_arn(list.arn_prefix, object.id) as short_arn
        from list
        cross join jsonb_to_recordset(list.objects) as object (id text, name text, tags jsonb)
    ),
    -- The managed objects. Those destroyed after the lists began count too, because the lists may
    -- still contain them.
    held as materialized (
        select held.*
        from kl_internal.held_objects(
            p_environment_id, (select min(list.attempted_at) from list)
        ) as held
    ),
    unmatched as materialized (
        select seen.*
        from seen
        where not exists (
            select
            from held
            where held.type = seen.type and held.short_arn = seen.short_arn
                and kl_internal.may_be_in(
                    held.account, held.region, p_account, seen.region, seen.has_unique_id
                )
        )
    ),
    configurations as (
        select distinct
            place.state_id, place.provider, place.provider_account, place.provider_region
        from kl_internal.managed_places(p_environment_id) as place
    ),
    -- The objects that a refresh reported as deleted in the cloud. They stay in the state if the
    -- refresh could not confirm the deletion, so "witnesses" below omits them from the objects that
    -- a list should contain.
    deleted as (
        select finding.state_id, finding.before_id
        from kl_internal.drift as finding
        where finding.settled_at is null and finding.kind = 'deleted'
    ),
    witnesses as materialized (
        select
            held.type, coalesce(held.region, configuration.provider_region) as region,
            held.short_arn
        from held
        left join configurations as configuration
            on configuration.state_id = held.state_id and configuration.provider = held.provider
        where held.is_witness and coalesce(held.account, configuration.provider_account) = p_account
            and not exists (
                select
                from deleted
                where (deleted.state_id, deleted.before_id) = (held.state_id, held.id)
            )
    ),
    -- Find the lists to record as incomplete: those that contain none of their "witnesses", the
    -- managed objects of the same type, account and region. This applies to the types whose lists
    -- silently skip each object that the AWS role may not read.
    unwitnessed as (
        select witness.region, witness.type
        from witnesses as witness
        left join seen on (seen.region, seen.type, seen.short_arn)
            = (witness.region, witness.type, witness.short_arn)
        group by witness.region, witness.type
        having count(seen.id) = 0
    ),
    judged as materialized (
        select
            list.region, list.type,
            coalesce(list.problem, case
                when list.objects is null then 'failed'
                when unwitnessed.type is not null then 'incomplete'
            end) as problem
        from list
        left join unwitnessed on (unwitnessed.region, unwitnessed.type) = (list.region, list.type)
    ),
    removed as (
        delete from kl_internal.unmatched_objects as object
        using judged as list
        where object.environment_id = p_environment_id and object.account = p_account
            and (object.region, object.type) = (list.region, list.type) and list.problem is null
            and not exists (
                select
                from unmatched
                where (unmatched.region, unmatched.type, unmatched.id)
                    = (object.region, object.type, object.resource_id)
            )
    ),
    stored as (
        insert into kl_internal.unmatched_objects (
            environment_id, account, region, type, resource_id, name, tags, first_seen_at,
            last_seen_at, is_inherited
        )
        select
            p_environment_id, p_account, unmatched.region, unmatched.type, unmatched.id,
            shown.name, shown.tags, unmatched.attempted_at, unmatched.attempted_at,
            unmatched.is_first
        from unmatched
        cross join lateral kl_internal.masked_listing(
            unmatched.type, unmatched.id, unmatched.name, unmatched.tags
        ) as shown
        on conflict on constraint unmatched_objects_pkey do update
        set name = excluded.name, tags = excluded.tags, last_seen_at = excluded.last_seen_at
    )
    update kl_internal.listings as listing
    set problem = list.problem,
        listed_at = case
            when list.problem is null then listing.attempted_at else listing.listed_at
        end
    from judged as list
    where listing.environment_id = p_environment_id and listing.account = p_account
        and (listing.region, listing.type) = (list.region, list.type);
end;
$$;

-- The name and the tags of a listed object, masked as those of a managed one would be. A provider
-- may have made the name from the tag Name, so the ID replaces the name if that tag is masked.
create or replace function kl_internal.masked_listing(
    p_type   text,
    p_id     text,
    p_name   text,
    p_tags   jsonb,
    out name text,
    out tags jsonb
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select
        case when masked #> '{tags,Name}' <> p_tags -> 'Name' then p_id else p_name end,
        nullif(masked -> 'tags', 'null')
    from kl_internal.masked_attributes(
        jsonb_build_object('attributes', jsonb_build_object('tags', p_tags)), p_type, '{}'
    ) as with_words
    cross join kl_internal.plain_value(with_words, p_type) as masked;
$$;
