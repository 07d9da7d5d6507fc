-- An object is unmanaged if the provider lists it, and no state of the environment has it. A "list"
-- is a provider's enumeration of one resource type (listed_types.sql) in one account and region.
--
-- 1. A client asks which lists to run (begin_listing.sql), and sends what the provider returns.
-- 2. Only the objects that no state has are stored (record_listing.sql). So destroying a managed
--    object later adds no row, and the masked name of a managed object is not copied.
-- 3. kl.unmanaged omits the objects that states have gained since then. So an import takes effect
--    at once, and a state that has not changed adds no cost to a query.
-- 4. A rule can mark an object as ignored (ignore_unmanaged.sql).
-- 5. Every result says what was not searched (unmanaged_gaps.sql).

-- The unmanaged objects of the environments that the caller may view.
create or replace view kl_internal.unmanaged_objects as
select environment.name as environment, object.*, ignored.reason as ignored_reason
from kl_internal.visible_environments as environment
cross join lateral kl_internal.still_unmatched(environment.id) as object
cross join lateral (
    select min(rule.reason)
    from kl_internal.matching_rules(object) as rule
) as ignored (reason);

create or replace view kl.unmanaged
with (security_barrier)
as
select
    object.environment, object.account, object.region, object.type, object.resource_id, object.name,
    object.tags, object.first_seen_at, object.last_seen_at, object.is_inherited,
    object.ignored_reason
from kl_internal.unmanaged_objects as object;

comment on view kl.unmanaged is
'One row for each object that a provider has listed, and that no state of the environment has.

kl refresh -unmanaged searches only some AWS resource types, and kl.listing_gaps says what it has
not looked at.
Ignored objects have rows, too. Reading needs state:view for the whole environment.';
comment on column kl.unmanaged.environment is 'The Kilolock environment, as WORKSPACE/ENVIRONMENT.';
comment on column kl.unmanaged.account is 'The AWS account.';
comment on column kl.unmanaged.region is 'The region, or global.';
comment on column kl.unmanaged.type is 'The resource type that could manage the object.';
comment on column kl.unmanaged.resource_id is 'The ID for an import.';
comment on column kl.unmanaged.name is 'The name that the provider shows.';
comment on column kl.unmanaged.tags is
'The tags, with likely secrets masked. Null for a global object, whose tags are not read.';
comment on column kl.unmanaged.first_seen_at is
'When a listing first found the object unmanaged. It may be older.';
comment on column kl.unmanaged.last_seen_at is 'When a listing last found it.';
comment on column kl.unmanaged.is_inherited is
'Whether the object was already found by the first search of its type, account and region.';
comment on column kl.unmanaged.ignored_reason is
'The reason of an ignore rule that matches the object. Null if the object needs attention.';

create or replace function kl.list_unmanaged(
    p_environment text default null,
    p_all         boolean default false
)
returns setof kl.unmanaged
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environments constant text[] := array(
        select viewed.name from kl_internal.viewed_environments(p_environment) as viewed
    );
begin
    return query
    select object.*
    from kl.unmanaged as object
    where object.environment = any (v_environments) and (p_all or object.ignored_reason is null)
    order by
        object.first_seen_at desc, object.environment, object.account, object.region, object.type,
        object.name collate "C", object.resource_id collate "C";
end;
$$;

comment on function kl.list_unmanaged(text, boolean) is
'List the rows of kl.unmanaged, newest first.

p_environment: WORKSPACE/ENVIRONMENT, empty for the default environment, or null for each one that
the caller may view as a whole. p_all: also list the ignored objects.
Raises: KL101, KL102, KL206.
Tags: analysts, report.';

create or replace function kl.count_unmanaged(p_environment text default null)
returns table (
    objects           bigint,
    ignored           bigint,
    lists             bigint,
    problems          bigint,
    oldest_listed_at  timestamptz
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environments constant text[] := array(
        select viewed.name from kl_internal.viewed_environments(p_environment) as viewed
    );
begin
    select count(listing.listed_at), count(listing.problem), min(listing.listed_at)
    into lists, problems, oldest_listed_at
    from kl.listings as listing
    where listing.environment = any (v_environments);

    select count(*) - count(object.ignored_reason), count(object.ignored_reason)
    into objects, ignored
    from kl.unmanaged as object
    where object.environment = any (v_environments);
    return next;
end;
$$;

comment on function kl.count_unmanaged(text) is
'Count the unmanaged objects that need attention, and the ignored ones.

p_environment: as for kl.list_unmanaged. lists: how many searches (rows of kl.listings) have ever
succeeded; if none has, a count of 0 objects proves nothing. problems: how many searches have not
succeeded in their last attempt.
oldest_listed_at: the time of the oldest results.
Raises: KL101, KL102, KL206.
Tags: analysts, report.';

-- Return the stored unmanaged objects (unmatched_objects), except those that have entered a state
-- since kl.record_listing last compared them with the states.
create or replace function kl_internal.still_unmatched(p_environment_id uuid)
returns setof kl_internal.unmatched_objects
language plpgsql stable
security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner cannot estimate either side
as $$
declare
    v_comparison kl_internal.unmatched_comparisons%rowtype;
begin
    select comparison.* into v_comparison
    from kl_internal.unmatched_comparisons as comparison
    where comparison.environment_id = p_environment_id;

    return query
    select object.*
    from kl_internal.unmatched_objects as object
    join kl_internal.listed_types as listed on listed.type = object.type
    where object.environment_id = p_environment_id and not exists (
        select
        from kl_internal.held_objects(
            p_environment_id, v_comparison.compared_at, v_comparison.versions
        ) as held
        where held.type = object.type
            and held.short_arn = kl_internal.short_arn(listed.arn_prefix, object.resource_id)
            and kl_internal.may_be_in(
                held.account, held.region, object.account, object.region, listed.has_unique_id
            )
    );
end;
$$;

-- Return the managed objects of the types in kl_internal.listed_types that were in a state at any
-- time since p_since, including deposed ones. p_versions is {STATE_ID: VERSION_NO}: objects written
-- up to that version are omitted.
--
-- The values are unmasked, and must never be shown. account and region are null if the object does
-- not name them. is_witness: the object can be used to check that a list is complete. It is true if
-- a list that began at p_since or later should contain the object, and only for the types whose
-- lists silently skip what the AWS role may not read.
create or replace function kl_internal.held_objects(
    p_environment_id uuid,
    p_since          timestamptz,
    p_versions       jsonb default '{}'
)
returns table (
    state_id    uuid,
    id          bigint,
    provider    text,
    type        text,
    short_arn   text,
    account     text,
    region      text,
    is_witness  boolean
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
begin
    return query
    with written as materialized (
        select
            object.state_id, object.id, owner.listed_type, owner.field, owner.arn_prefix,
            block.type, coalesce(object.provider, block.provider) as provider,
            owner.is_witness and opening.created_at < p_since and object.closed_no is null
                and object.deposed is null and state.deleted_at is null and not latest.encrypted
                as is_witness
        from kl_internal.states as state
        cross join coalesce((p_versions ->> state.id::text)::bigint, 0) as compared (version_no)
        cross join lateral (
            select
                object.state_id, object.id, object.block, object.provider, object.deposed,
                object.opened_no, object.closed_no
            from kl_internal.objects as object
            where object.state_id = state.id and object.opened_no > compared.version_no
            offset 0  -- forces a lookup for each state
        ) as object
        left join lateral kl_internal.version_of(state.id, state.version_no) as latest on true
        left join lateral kl_internal.version_of(state.id, object.opened_no) as opening on true
        left join lateral kl_internal.version_of(state.id, object.closed_no) as closing on true
        cross join lateral kl_internal.block_of(state.id, object.block) as block
        join kl_internal.owning_types as owner on owner.type = block.type
        where state.environment_id = p_environment_id and state.version_no > compared.version_no
            and coalesce(state.deleted_at, 'infinity') >= p_since
            and coalesce(closing.created_at, 'infinity') >= p_since and block.mode = 'managed'
    )
    select
        written.state_id, written.id, written.provider, written.listed_type,
        kl_internal.short_arn(written.arn_prefix, coalesce(
            nullif(real.attributes ->> written.field, ''),
            real.attributes ->> 'id'  -- a queue has no url in old states
        )),
        kl_internal.object_account('managed', written.type, real.attributes), place.region,
        written.is_witness and place.is_own
    from written
    cross join lateral kl_internal.object_of(written.state_id, written.id) as object
    cross join lateral (
        select coalesce(nullif(body -> 'attributes', 'null'), body -> 'attributes_flat')
        from kl_internal.projected(object.body) as body
        offset 0  -- parses the body once
    ) as real (attributes)
    cross join lateral (
        -- Return one row for the object's own region, and one for the region of each replica.
        select kl_internal.object_region('managed', written.type, real.attributes), true
        union all
        select replica.region, false
        from kl_internal.replica_regions(real.attributes) as replica (region)
    ) as place (region, is_own);
end;
$$;

-- Whether a managed object in p_held_account and p_held_region can be the object with the same ID
-- that was listed in p_account and p_region. An unknown (null) account or region matches any. With
-- p_has_unique_id, the ID alone identifies the object, so the result is always true. Inlined.
create or replace function kl_internal.may_be_in(
    p_held_account  text,
    p_held_region   text,
    p_account       text,
    p_region        text,
    p_has_unique_id boolean
)
returns boolean
language sql immutable parallel safe
as $$
    select p_has_unique_id or (
        coalesce(p_held_account, p_account) = p_account
        and coalesce(p_held_region, p_region) = p_region
    );
$$;
