-- The terms that turns.sql and plans/changed_children.sql share.
--
-- An object is *standalone* if its type has tags, labels or a UID of its own. Any other object may
-- be an *entry* of a parent, such as a member of a group. A provider learns of that parent only
-- from an argument, so an entry *names* its parent by one of the parent's *identifiers*.
--
-- An argument is a top-level attribute, or a field of the block metadata, as in metadata.0.name.
-- Most of these functions are inlined.

-- Whether a type with these arguments is standalone.
create or replace function kl_internal.is_standalone(p_arguments text[])
returns boolean
language sql immutable parallel safe
as $$
    select p_arguments operator(pg_catalog.&&) array['tags', 'effective_labels', 'metadata.0.uid'];
$$;

-- The arguments that hold an object's identifiers.
create or replace function kl_internal.identifier_arguments()
returns text[]
language sql immutable parallel safe
as $$
    select array['id', 'arn', 'name', 'metadata.0.name'];
$$;

-- Return the identifiers of a stored object.
create or replace function kl_internal.own_identifiers(p_body json)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select identifier.value
        from kl_internal.projected(p_body) as object (body)
        cross join unnest(kl_internal.identifier_arguments()) as argument (name)
        cross join lateral (
            select object.body -> 'attributes' #>> string_to_array(argument.name, '.')
        ) as identifier (value)
        where identifier.value <> ''
    );
$$;

-- Whether an argument of an entry may name a parent. The entry's own name does not. Neither does
-- its place or its kind, but only in an examined provider: elsewhere, a project may be a parent.
-- A Kubernetes entry has no name of its own, so the one in its metadata is the parent's.
create or replace function kl_internal.may_name_parent(p_argument text, p_is_examined boolean)
returns boolean
language sql immutable parallel safe
as $$
    select case
        when p_argument like '%.%' then p_argument = 'metadata.0.name'
        when p_argument in ('id', 'arn', 'name', 'display_name') then false
        when not p_is_examined then true
        when p_argument in (
            'account_id', 'aws_account_id', 'location', 'org_id', 'project', 'region',
            'resource_group_name', 'subscription_id', 'tenant_id', 'zone'
        ) then false
        else p_argument not in ('api_version', 'kind', 'protocol', 'type')
            and p_argument not like '%\_type'
    end;
$$;

-- Whether an argument's name says that it refers to another object.
create or replace function kl_internal.is_reference(p_argument text)
returns boolean
language sql immutable parallel safe
as $$
    select p_argument ~ '[_.](id|arn|name)$';
$$;

-- Return the form in which an identifier and a name of a parent are compared, or null if the value
-- names nothing, as with a document. A name, an ARN and a path-like ID of one object end in the
-- same word, and Azure ignores its case. Two parents with the same key only wait needlessly.
-- The ARN of a Lambda function is an exception: it may go on with an alias or a version.
create or replace function kl_internal.parent_key(p_value text)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_value in ('*', '{}', '[]') then null
        when p_value like E'%\n%' or p_value like '%{%"%' then null
        when p_value like 'arn:%:function:%:%'
            then pg_catalog.lower(pg_catalog.split_part(p_value, ':', 7))
        else nullif(pg_catalog.lower(pg_catalog.split_part(
            pg_catalog.rtrim(pg_catalog.translate(p_value, ':', '/'), '/'), '/', -1
        )), '')
    end;
$$;

-- Whether two values with one key are different paths, such as shop/config and wiki/config. A path
-- that ends in the other one may be a longer spelling of it, as a URL is.
create or replace function kl_internal.are_different_paths(p_one text, p_other text)
returns boolean
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select paths.one like '%/%' and paths.other like '%/%'
        and right(paths.one, length(paths.other)) <> paths.other
        and right(paths.other, length(paths.one)) <> paths.one
    from (values (lower(btrim(p_one, '/')), lower(btrim(p_other, '/')))) as paths (one, other);
$$;

-- Return the values by which a stored object may name a parent. A state has no schema, so each
-- argument counts, even an optional one or a list. Many providers have numbers as IDs.
create or replace function kl_internal.named_values(p_attributes jsonb, p_is_examined boolean)
returns text[]
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_attributes) is distinct from 'object' then
        return '{}';
    end if;
    return (
        with arguments (name, value) as (
            select attribute.key, attribute.value
            from jsonb_each(p_attributes) as attribute
            union all
            select 'metadata.0.' || field.key, field.value
            from kl_internal.members(p_attributes #> '{metadata,0}') as field
        )
        select array_agg(element.value #>> '{}')
        from arguments
        cross join jsonb_path_query(arguments.value, 'lax $[*]') as element (value)
        where not (select kl_internal.is_standalone(array_agg(each.name)) from arguments as each)
            and kl_internal.may_name_parent(arguments.name, p_is_examined)
            and case jsonb_typeof(element.value)
                when 'number' then kl_internal.is_reference(arguments.name)
                else jsonb_typeof(element.value) = 'string'
            end
    );
end;
$$;

-- Whether kl.independent_types lists a resource type.
create or replace function kl_internal.is_independent_type(p_type text)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl.independent_types as independent
        where p_type like replace(replace(independent.type, '_', '\_'), '*', '%')
    );
$$;

-- Return what is known of the provider of a resource type. p_provider: a source, or a provider's
-- address in a state. Both public registries count as one, but another namespace is another
-- provider, whatever its types are called.
--
-- groups: objects can be parent and entry if they share one of these names. So google and
-- google-beta are one, and so are a provider and its fork, and all configurations of a provider.
create or replace function kl_internal.describe_provider(p_provider text, p_type text)
returns table (is_examined boolean, reaches_service boolean, groups text[])
language sql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
    select
        examined.provider is not null, examined.reaches_service is not false,
        array(
            select regexp_replace(split_part(given.source, '/', -1), '-beta$', '')
            where given.source <> ''
            union
            select split_part(p_type, '_', 1)
        )
    from regexp_replace(
        lower(kl_internal.provider_source(coalesce(p_provider, ''))),
        '^registry\.terraform\.io/|^terraform\.io/(?=builtin/)', ''
    ) as given (source)
    left join kl.examined_providers as examined on examined.provider = given.source;
$$;
