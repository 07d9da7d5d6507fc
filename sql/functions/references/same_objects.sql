-- kl.duplicate_resources compares stored objects, but an object that a plan imports is in no state
-- yet. kl therefore sends its identifying attributes, and this function compares them by
-- the same rule (core/same_object.sql). Here a name is enough, because one run destroys an object
-- and imports its namesake.

create or replace function kl.same_objects(
    p_state   text,
    p_objects jsonb,
    p_others  jsonb,
    p_slice   text default ''
)
returns table (object_no bigint, other_no bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.find_state(p_state, 'state:read', p_slice);
    return query
    select distinct own.no, other.no
    from kl_internal.identity_keys(p_objects) as own
    join kl_internal.identity_keys(p_others) as other on other.key = own.key
    where coalesce(
        own.kind = other.kind,
        -- A null kind matches every type of its cloud: azapi_resource can manage any Azure object,
        -- and a manifest any Kubernetes object.
        starts_with(own.type, 'az') and starts_with(other.type, 'az')
            or kl_internal.is_kubernetes(own.type) and kl_internal.is_kubernetes(other.type)
    )
    -- A name or a short ID can repeat in other accounts. If the match rests on one, also require
    -- equal values in all identifying attributes that both objects have.
    and (own.is_enough or own.attributes || other.attributes = other.attributes || own.attributes)
    order by 1, 2;
end;
$$;

comment on function kl.same_objects(text, jsonb, jsonb, text) is
'Find the pairs of an element of p_objects and one of p_others that describe the same cloud object.

Both lists have the form [{"type", "attributes"}], and the result has positions that start at 1.
Only identifiers, names and kinds count. Two elements without "attributes" are a pair
if their types can manage the same object. A type with a constant ID, such as random_password, is in
no pair. p_state and p_slice only serve to check the caller''s permission. Nothing is stored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return the keys by which kl.same_objects matches each element of p_objects: its own identifiers,
-- such as an ARN, and strings such as "name=shop". no: the element's position. is_enough: an
-- equal key needs no further evidence.
create or replace function kl_internal.identity_keys(p_objects jsonb)
returns table (no bigint, type text, kind text, attributes jsonb, key text, is_enough boolean)
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select
        given.no, given.type, kl_internal.object_kind(given.type, given.attributes),
        identifying.attributes, found.key, found.is_enough
    from rows from (jsonb_to_recordset(p_objects) as (type text, attributes jsonb))
        with ordinality as given (type, attributes, no)
    cross join lateral (
        select coalesce(jsonb_object_agg(attribute.key, attribute.value), '{}')
        from jsonb_each_text(given.attributes) as attribute
        where attribute.key in ('id', 'arn', 'self_link', 'name')
            and attribute.value not in ('', '(sensitive value)')
    ) as identifying (attributes)
    cross join lateral (
        select own.identifier, true
        from kl_internal.find_identifiers('managed', given.type, null, given.attributes) as own
        where own.role <> 'mention'
        union all
        -- The types that can manage one Kubernetes object spell its ID differently.
        select 'kubernetes=' || kl_internal.object_name(given.type, given.attributes), true
        where kl_internal.is_kubernetes(given.type)
        union all
        select attribute.key || '=' || attribute.value, false
        from jsonb_each_text(identifying.attributes) as attribute
        union all
        select '', false
        where given.attributes is null
    ) as found (key, is_enough)
    where not kl_internal.has_constant_id(given.type);
$$;
