-- A name counts only within one state, so each database finds its own references, and can read
-- their hidden words. connect_databases.sql adds those of the other databases to this view.
create or replace view kl.name_references
with (security_barrier)
as
select
    link.state_id, link.state_name, link.address, link.attribute, link.state_id as used_state_id,
    link.state_name as used_state_name, link.used_address, link.used_type, link.identifier
from (
    select state.name as state_name, stored.*
    from kl_internal.clear_states as state
    join kl_internal.name_link_cache as stored on stored.state_id = state.id
    where state.id not in (select * from kl_internal.outdated_summaries())
    union all
    select state.name, state.id, found.*
    from kl_internal.unsummarized_states as state
    cross join lateral kl_internal.name_links(state.id) as found
) as link;

comment on view kl.name_references is
'The rows of kl.resource_references that match by a bare name, and not by a unique identifier.';

-- Return a state's references by name, which name_link_cache stores. An argument refers to another
-- object of the same provider configuration if its value equals that object's id or name, and the
-- argument's name contains the last word of that object's type:
--
--     argument              value    object with that name
--     bucket                shop     aws_s3_bucket.files        a reference
--     users[0]              ann      aws_iam_user.ann           a reference
--     function_name         api      aws_lambda_function.api    a reference
--     dimensions.QueueName  jobs     aws_sqs_queue.jobs         a reference
--     name                  api      aws_lambda_function.api    none: "name" lacks "function"
--
-- If objects of several types match, the types that share the most words with the argument's name
-- win. A tie is decided by the words shared with the referring object's type. No row is returned
-- for:
-- - an object's own name, such as a cluster's cluster_name;
-- - a name that different objects of one type share;
-- - a globally unique ID (identifiers_in.sql), which kl_internal.object_links matches
--   instead.
--
-- Names repeat across accounts, so kl.object_users, whose result can stop an apply, does not use
-- these links.
create or replace function kl_internal.name_links(p_state_id uuid)
returns table (address text, attribute text, used_address text, used_type text, identifier text)
language plpgsql stable rows 100 security definer
set search_path = pg_catalog, pg_temp
set enable_nestloop = off  -- the planner expects few names, and would compare all pairs
set enable_mergejoin = off  -- a merge join would sort every string with its object
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with objects as materialized (select * from kl_internal.nameable_objects(p_state_id)),
    managed as materialized (
        select
            object.provider, object.resource_id, object.has_unique_id, object.address, object.type,
            object.name
        from objects as object
        where object.mode = 'managed'
    ),
    -- Collect the strings by which each object can be named: its id, unless that is a constant or a
    -- globally unique ID, and its attribute "name".
    names as (
        select object.*, object.resource_id as value
        from managed as object
        where not kl_internal.has_constant_id(object.type) and not object.has_unique_id
            and object.resource_id not ilike '/subscriptions/%'
        union all
        select object.*, object.name #>> '{}'
        from managed as object
        where jsonb_typeof(object.name) = 'string'
            and object.name #>> '{}' is distinct from object.resource_id
    ),
    named as materialized (
        select
            object.provider, object.resource_id, object.address, object.type,
            object.value, string_to_array(object.type, '_') as words,
            -- The type's last word without a final "y", so that "policy" also matches "policies".
            rtrim(split_part(object.type, '_', -1), 'y') as stem
        from names as object
        where object.value not in ('', '(sensitive value)')
    ),
    -- Many objects can have one name, such as "default". A join with each of them would take
    -- quadratic time, so the search below has one row for each name and stem. only_address is null
    -- if several objects have that name.
    searched as (
        select
            named.provider, named.value, named.stem,
            case when count(*) = 1 then min(named.address) end as only_address
        from named
        group by named.provider, named.value, named.stem
    ),
    -- find_arguments is slow, so first select the objects whose attributes contain both another
    -- object's name and the last word of that object's type.
    candidates as materialized (
        select
            object.provider, object.address, object.mode, object.type, object.resource_id,
            (array_agg(object.attributes))[1] as attributes, jsonb_agg(object.value) as names
        from (
            select object.*, jsonb_path_query(
                case jsonb_typeof(object.attributes)
                    when 'object' then object.attributes - 'id'
                end,
                -- Select the non-empty strings. Only a string compares with "", and this is the
                -- fastest test.
                'strict $.** ? (@ > "")'
            ) #>> '{}' as value
            from objects as object
        ) as object
        join searched on (searched.provider, searched.value) = (object.provider, object.value)
            and searched.only_address is distinct from object.address
            and strpos(lower(object.attributes::text collate "C"), searched.stem) > 0
        group by 1, 2, 3, 4, 5
    ),
    arguments as materialized (
        select
            object.provider, object.address, object.mode, object.type, object.resource_id,
            string.path, string.value, kl_internal.words_of(string.name) as words
        from candidates as object
        cross join lateral kl_internal.find_arguments(object.type, object.attributes, object.names)
            as string
        where object.mode = 'data'
            or not kl_internal.is_own_name(object.type, string.path, object.attributes ? 'name')
    ),
    ranked as (
        select
            argument.address, argument.path, named.address as used_address,
            named.type as used_type, named.value,
            min(named.resource_id) over namesakes <> max(named.resource_id) over namesakes
                as is_ambiguous,
            -- is_itself: the match is the referring object, or the same cloud object at another
            -- address. The final query drops these matches.
            (argument.mode, argument.type, argument.resource_id)
                is not distinct from ('managed', named.type, named.resource_id) as is_itself,
            rank() over (
                partition by argument.address, argument.path
                order by
                    kl_internal.count_shared(named.words, argument.words) desc,
                    kl_internal.count_shared(named.words, string_to_array(argument.type, '_')) desc
            ) as rank
        from arguments as argument
        join named on (named.provider, named.value) = (argument.provider, argument.value)
        where named.words[cardinality(named.words)] = any (argument.words)
        window namesakes as (partition by argument.address, argument.path, named.type)
    )
    select link.address, link.path, link.used_address, link.used_type, link.value
    from ranked as link
    where link.rank = 1 and not link.is_itself and link.is_ambiguous is not true;
end;
$$;

-- The objects of a state that can have or contain a name. A hidden word can be a name, so
-- attributes has those words. The column name does not, so name_links returns only names that show
-- elsewhere. has_unique_id: its id is an identifier. This is a function of its own, because without
-- nested loops it would read all states.
create or replace function kl_internal.nameable_objects(p_state_id uuid)
returns table (
    provider text, address text, mode text, type text, resource_id text, has_unique_id boolean,
    name jsonb, attributes jsonb
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller turns it off
set enable_seqscan = off  -- the table grows
as $$
declare
    -- The keys are a set that needs no join, for which the planner might compare all pairs.
    v_unique_ids constant jsonb := (
        select coalesce(jsonb_object_agg(known.address || ' ' || known.identifier, true), '{}')
        from kl_internal.local_identifiers as known
        where known.state_id = p_state_id and known.attribute = 'id'
    );
begin
    return query
    select
        object.provider, object.address, object.mode, object.type, object.resource_id,
        v_unique_ids ? (object.address || ' ' || object.resource_id),
        object.attributes -> 'name',
        case when object.hidden_words is null then object.attributes else (
            select content.with_words from kl_internal.content_of(p_state_id, object.id) as content
        ) end
    from kl_internal.current_resources as object
    where object.state_id = p_state_id and object.deposed is null;
end;
$$;

-- Whether an argument holds its own object's name. That argument is "name" or, if the object has
-- none, the end of its type plus _name or _identifier: function_name for aws_lambda_function.
-- Inlined.
create or replace function kl_internal.is_own_name(p_type text, p_path text, p_has_name boolean)
returns boolean
language sql immutable parallel safe
as $$
    select p_path = 'name' or not p_has_name and p_path ~ '^[a-z0-9_]+_(name|identifier)$'
        and pg_catalog.starts_with(
            pg_catalog.reverse(p_type),
            pg_catalog.reverse('_' || pg_catalog.regexp_replace(p_path, '_[a-z]+$', ''))
        );
$$;

-- Return the arguments of an object, at any depth, whose value is one of the strings p_names. Tags,
-- labels, annotations and selectors are skipped: their keys can look like references, but only
-- describe the object. The id, and attributes that list the object's users or children
-- (backward_attributes), are skipped too. path: the argument's position, such as users[0]. name:
-- the last key in snake case, such as queue_name for QueueName.
create or replace function kl_internal.find_arguments(
    p_type       text,
    p_attributes jsonb,
    p_names      jsonb
)
returns table (path text, name text, value text)
language plpgsql immutable parallel safe rows 10
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller turns it off
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_wanted constant jsonb := jsonb_build_object('values', p_names);
begin
    return query
    with recursive below (path, name, value) as (
        select '', '', p_attributes - 'id' - kl_internal.backward_attributes(p_type)
        where jsonb_typeof(p_attributes) = 'object'
        union all
        select
            parent.path || case
                when member.key is null then '[' || member.no - 1 || ']'
                when member.key collate "C" !~ '^[A-Za-z_][A-Za-z0-9_-]*$'
                    then '[' || to_json(member.key) || ']'
                when parent.path = '' then member.key
                else '.' || member.key
            end,
            coalesce(member.key, parent.name), member.value
        from below as parent
        cross join lateral kl_internal.members(parent.value)
            with ordinality as member (key, value, no)
        where jsonb_typeof(parent.value) in ('object', 'array')
            and parent.name !~ '(^|_)(tags?|labels|annotations|selector)(_|$)'
            and kl_internal.has_any(member.value, v_wanted)
    )
    select
        string.path,
        lower(regexp_replace(
            string.name collate "C", '(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])', '_', 'g'
        )) collate "default",
        string.value #>> '{}'
    from below as string
    where jsonb_typeof(string.value) = 'string';
end;
$$;

-- Split an argument's name into words, and add the possible singulars of each: policy for policies,
-- alias for aliases, and user for users.
create or replace function kl_internal.words_of(p_name text)
returns text[]
language sql immutable parallel safe
as $$
    select pg_catalog.string_to_array(pg_catalog.concat_ws(
        '_', p_name, pg_catalog.regexp_replace(p_name, 'ies(_|$)', 'y\1', 'g'),
        pg_catalog.regexp_replace(p_name, 'es(_|$)', '\1', 'g'),
        pg_catalog.regexp_replace(p_name, 's(_|$)', '\1', 'g')
    ), '_');
$$;

create or replace function kl_internal.count_shared(p_words text[], p_others text[])
returns bigint
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select count(*) from unnest(p_words) as word where word = any (p_others);
$$;
