-- kl.duplicate_resources compares stored objects, but an object that a plan imports is in no state
-- yet. kl therefore sends its identifying attributes, and this function compares them using the
-- same type synonyms (object_kind) and identifiers as that view.

create or replace function kl.same_objects(
    p_state   text,
    p_objects jsonb,
    p_others  jsonb,
    p_slice   text default ''
)
returns table (object_no bigint, other_no bigint)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set jit = off
as $$
begin
    perform kl_internal.find_state(p_state, 'state:read', p_slice);
    return query
    select distinct own.no, other.no
    from kl_internal.identity_keys(p_objects) as own
    join kl_internal.identity_keys(p_others) as other on other.key = own.key
    where coalesce(
        kl_internal.object_kind(own.type) = kl_internal.object_kind(other.type),
        -- azapi_resource can manage any Azure object, so its kind is null. Let it match every Azure
        -- type.
        starts_with(own.type, 'az') and starts_with(other.type, 'az')
    )
    -- A name or a short ID can repeat in other accounts. If the match rests on one, also require
    -- equal values in all identifying attributes that both objects have.
    and (own.is_unique or own.attributes || other.attributes = other.attributes || own.attributes)
    order by 1, 2;
end;
$$;

comment on function kl.same_objects(text, jsonb, jsonb, text) is
'Find the pairs of an element of p_objects and one of p_others that describe the same cloud object.

Both lists have the form [{"type", "attributes"}], and the result has positions that start at 1.
Only the attributes id, arn, self_link and name count. Two elements without "attributes" are a pair
if their types can manage the same object. A type with a constant ID, such as random_password, is in
no pair. p_state and p_slice only serve to check the caller''s permission. Nothing is stored.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';

-- Return the keys by which kl.same_objects matches each element of p_objects: its own identifiers,
-- such as an ARN, and strings such as "name=shop". no: the element's position. is_unique: no other
-- cloud object of that type can have this key.
create or replace function kl_internal.identity_keys(p_objects jsonb)
returns table (no bigint, type text, attributes jsonb, key text, is_unique boolean)
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select given.no, given.type, identifying.attributes, found.key, found.is_unique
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
        from kl_internal.find_identifiers(
            'managed', given.type, null, identifying.attributes
        ) as own
        where own.role <> 'mention'
        union all
        select attribute.key || '=' || attribute.value, false
        from jsonb_each_text(identifying.attributes) as attribute
        union all
        select '', false
        where given.attributes is null
    ) as found (key, is_unique)
    where not kl_internal.has_constant_id(given.type);
$$;

-- Whether all objects of a type have the same ID, such as "none" or "-", and no other name. Such an
-- ID identifies nothing. Test the type instead of the ID, because a bucket can also be named
-- "none". Inlined.
create or replace function kl_internal.has_constant_id(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type = any (kl_internal.types_with_constant_id());
$$;

-- kl gets this list through pyengine/_catalog.py. Inlined.
create or replace function kl_internal.types_with_constant_id()
returns text[]
language sql immutable parallel safe
as $$
    select array['random_password', 'random_shuffle'];
$$;
