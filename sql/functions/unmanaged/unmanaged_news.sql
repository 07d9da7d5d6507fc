-- Choose the unmanaged objects to announce to a webhook. The objects that the first search for a
-- type in an account and region finds are not new, so the message only reports their number. An
-- object that appears later is announced once it has lasted for an hour. That excludes short-lived
-- build runners, and objects that a running apply has not saved yet.

create or replace function kl.unmanaged_news(p_state text)
returns table (
    account       text,
    region        text,
    type          text,
    resource_id   text,
    name          text,
    is_inherited  boolean
)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment_id constant uuid := (kl_internal.find_listing_state(p_state)).environment_id;
begin
    return query
    select
        object.account, object.region, object.type, object.resource_id, object.name,
        object.is_inherited
    from kl_internal.unmanaged_objects as object
    join kl_internal.listings as listing
        on (listing.environment_id, listing.account, listing.region, listing.type)
            = (object.environment_id, object.account, object.region, object.type)
    where object.environment_id = v_environment_id and object.ignored_reason is null
        -- Wait until this type has been listed successfully once in this account and region.
        and not object.is_announced and listing.listed_at is not null
        and (object.is_inherited or object.last_seen_at >= object.first_seen_at + interval '1 hour')
    order by
        object.first_seen_at, object.account, object.region, object.type, object.name collate "C";
end;
$$;

comment on function kl.unmanaged_news(text) is
'List the unmanaged objects of a state''s environment that no webhook was told of, oldest first.

is_inherited: kl refresh -unmanaged found the object in its first search of that type, account and
region. Such an object may be old, so a message should count it without naming it. Any other object
is returned only after two searches, at least an hour apart, have found it. Ignored objects are
omitted, and so are those whose type, account and region no search has completed yet. Needs
state:write and state:view for the whole environment.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

create or replace function kl.mark_unmanaged_announced(p_state text, p_objects jsonb)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_environment_id constant uuid := (kl_internal.find_listing_state(p_state)).environment_id;
begin
    perform kl_internal.lock_listings(v_environment_id);
    update kl_internal.unmatched_objects as object
    set is_announced = true
    from jsonb_to_recordset(p_objects)
        as given (account text, region text, type text, resource_id text)
    where object.environment_id = v_environment_id
        and (object.account, object.region, object.type, object.resource_id)
            = (given.account, given.region, given.type, given.resource_id);
end;
$$;

comment on function kl.mark_unmanaged_announced(text, jsonb) is
'Record that a webhook has accepted a message with p_objects, an array of kl.unmanaged_news rows.

Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';
