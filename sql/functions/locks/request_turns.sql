-- Compute the turns of a plan. turns.sql explains what a turn is, and entries.sql the terms.
--
-- kl first calls kl.turn_arguments, so that it sends only the values that decide a turn. A turn has
-- the digest of such a value, and the value itself is not stored.

create or replace function kl.request_turns(
    p_state   text,
    p_slice   text,
    p_types   json,
    p_names   json,
    p_updates json
)
returns boolean
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(p_state, p_create => true);
    v_paths constant kl_internal.slice_paths := kl_internal.lock_paths(v_state.id, p_slice);
    v_turns kl_internal.paths;
    v_by_type jsonb;
begin
    if (json_typeof(p_types), json_typeof(p_names), json_typeof(p_updates))
        is distinct from ('array', 'array', 'array')
    then
        raise exception using
            errcode = 'KL001', detail = '{}', message = 'types, names and updates must be arrays';
    end if;
    with types as (
        select given.type, array_agg(given) as rows
        from json_populate_recordset(null::kl_internal.changed_type, p_types) as given
        group by given.type
    ),
    names as (
        select given.type, array_agg(given) as rows
        from json_populate_recordset(null::kl_internal.planned_name, p_names) as given
        group by given.type
    ),
    updates as (
        select given.type, array_agg(given) as rows
        from json_populate_recordset(null::kl_internal.planned_name, p_updates) as given
        group by given.type
    ),
    needed as materialized (
        select
            type,
            kl_internal.turns_of_types(types.rows)
                + kl_internal.turns_of_names(names.rows, p_slice)
                + kl_internal.turns_of_updates(updates.rows, p_slice)
                + kl_internal.turns_of_new_parents(
                    v_state.id, names.rows, v_paths.writes + v_paths.reads
                ) as turns
        from types
        full join names using (type)
        full join updates using (type)
    )
    select
        coalesce(range_agg(needed.turns), '{}'),
        jsonb_object_agg(needed.type, needed.turns) filter (where needed.type is not null)
    into v_turns, v_by_type
    from needed
    where needed.turns <> '{}';

    update kl_internal.slices as slice
    set turns = v_turns, turns_by_type = v_by_type
    where slice.state_id = v_state.id and slice.name = p_slice and not slice.permanent;
    if not found then
        raise exception using
            errcode = 'KL001', detail = json_build_object('slice', p_slice),
            message = 'only the temporary slice of a plan can take turns';
    end if;
    return v_turns <> '{}' and not exists (
        select
        from kl_internal.find_conflicts(v_state.id, '', v_paths.writes, v_paths.reads, p_slice)
    );
end;
$$;

comment on function kl.request_turns(text, text, json, json, json) is
'Record what the plan over a temporary slice may rewrite, so that its apply takes those turns.

p_types: the changed types, as rows of kl_internal.changed_type.
p_names: the arguments that kl.turn_arguments lists, as rows of kl_internal.planned_name.
p_updates: the identifiers of the updated objects, as the same kind of rows.
Without this call, the apply takes all turns.
Returns true if the apply needs a turn, and no lock conflicts with its addresses now.
Locks: state row. Raises: KL001, KL002, KL101, KL102, KL205, KL206.
Tags: private, repeatable.';

create or replace function kl.turn_arguments(p_types json)
returns table (provider text, type text, identifiers text[], names text[], if_required text[])
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.require_permission('state:read');
    return query
    select
        given.provider, given.type,
        case when known.reaches_service then kl_internal.identifier_arguments() else '{}' end,
        array(
            select candidate.name
            from unnest(entry.candidates) as candidate (name)
            where kl_internal.is_reference(candidate.name)
            union
            select listed.argument
            from kl.shared_parents as listed
            where listed.type = given.type and listed.argument is not null
            order by 1
        ),
        array(
            select candidate.name
            from unnest(entry.candidates) as candidate (name)
            where not kl_internal.is_reference(candidate.name)
        )
    from json_to_recordset(p_types)
        as given (provider text, type text, arguments text[], is_independent boolean)
    cross join lateral kl_internal.describe_provider(given.provider, given.type) as known
    cross join lateral (
        select array_agg(argument.name)
        from unnest(given.arguments) as argument (name)
        where known.is_examined and known.reaches_service
            and not kl_internal.is_standalone(given.arguments)
            and kl_internal.may_name_parent(argument.name, p_is_examined => true)
            and given.is_independent is not true
            and not (select kl_internal.is_independent_type(given.type))
    ) as entry (candidates);
end;
$$;

comment on function kl.turn_arguments(json) is
'List the arguments of some resource types whose values kl.request_turns needs.

p_types: [{"provider", "type", "arguments", "is_independent"}]. arguments has the names of all
top-level attributes, and those of the first block metadata, such as metadata.0.name.
identifiers: the arguments for p_updates. names: those for p_names. if_required: further arguments
for p_names, unless the provider''s schema says that they are not required.
Raises: KL101, KL102.
Tags: private.';

-- Return the turns that follow from a type alone.
create or replace function kl_internal.turns_of_types(p_types kl_internal.changed_type[])
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with types as (select given.* from unnest(p_types) as given)
    select kl_internal.paths_below(array(
        select kl_internal.provider_turn(member.name)
        from types
        cross join lateral kl_internal.describe_provider(types.provider, types.type) as known
        cross join unnest(known.groups) as member (name)
        where types.provider is not null and not known.is_examined
            and types.is_independent is not true
        union
        select 'provisioners'
        from types
        where types.is_provisioned and types.is_independent is not true
        union
        -- Nothing tells which added types share a parent, but those of two providers never do.
        select split_part(types.type, '_', 1) || '_*'
        from types
        where types.is_added
        union
        select listed.family
        from types
        join kl.shared_parents as listed on listed.type = types.type
        where types.provider is not null and (listed.argument is null or types.is_added)
    ));
$$;

-- Return the turns of the parents that entries name.
create or replace function kl_internal.turns_of_names(
    p_names kl_internal.planned_name[],
    p_slice text
)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with names as materialized (
        select named.* from kl_internal.read_names(p_names) as named
    )
    select kl_internal.paths_below(array(
        select case
            when names.key is not null then concat_ws('.', names.provider_turn, names.digest)
            when kl_internal.is_new_parent(names.provider, names.origins)
                then kl_internal.new_parent_turn(names.provider_turn, names.argument, p_slice)
            else names.provider_turn
        end
        from names
        -- An unknown policy is a document, such as the result of jsonencode().
        where names.key is not null
            or names.origins is not null and names.argument !~ '^policy$|_(document|json)$'
        union
        -- Without a digest, this is the whole family.
        select concat_ws('.', listed.family, names.digest)
        from names
        join kl.shared_parents as listed
            on listed.type = names.type and listed.argument = names.argument
    ));
$$;

-- Return the turns of updated objects. Each is below the turn of the entries that name the object.
-- So an update conflicts with those entries, but not with the update of a namesake.
create or replace function kl_internal.turns_of_updates(
    p_updates kl_internal.planned_name[],
    p_slice   text
)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.paths_below(array(
        select concat_ws('.', updated.provider_turn, updated.digest, own.digest)
        from kl_internal.read_names(p_updates) as updated
        cross join kl_internal.text_digest(p_slice) as own (digest)
        where updated.key is not null
    ));
$$;

-- Return the turns of the running applies that may have created a parent which p_names has.
--
-- Such an apply could not take that parent's turn, because it did not know the identifier. It has
-- a turn of its own instead (new_parent_turn). Another plan can learn the identifier only once the
-- parent exists, as from a data source. So that apply has its lock by now, or has ended.
--
-- A name is harmless if it identifies an object in p_locked: if the other apply were creating that
-- object, the two locks would conflict anyway.
create or replace function kl_internal.turns_of_new_parents(
    p_state_id uuid,
    p_names    kl_internal.planned_name[],
    p_locked   kl_internal.paths
)
returns kl_internal.paths
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return kl_internal.paths_below(array(
        with running as materialized (
            select held.slice, held.turns
            from kl_internal.reservations as held
            where held.state_id = p_state_id and not held.waits and held.turns <> '{}'
        ),
        arguments as materialized (
            select named.provider_turn, named.argument, array_agg(named.key) as keys
            from kl_internal.read_names(p_names) as named
            where named.key is not null and exists (select from running)
            group by named.provider_turn, named.argument
        ),
        suspects as materialized (
            select turn.address, arguments.keys
            from running
            cross join arguments
            cross join kl_internal.new_parent_turn(
                arguments.provider_turn, arguments.argument, running.slice
            ) as turn (address)
            where running.turns @> kl_internal.address_path(turn.address)
        ),
        locked as materialized (
            select kl_internal.parent_key(identifier.value) as key
            from kl_internal.open_objects(p_state_id, p_locked) as object
            join kl_internal.blocks as block
                on block.state_id = p_state_id and block.digest = object.block
            cross join unnest(kl_internal.own_identifiers(object.body)) as identifier (value)
            where block.mode = 'managed' and exists (select from suspects)
        )
        select suspects.address
        from suspects
        where exists (select unnest(suspects.keys) except select locked.key from locked)
    ));
end;
$$;

-- Return the rows of p_names or p_updates, once for each group of the row's provider.
create or replace function kl_internal.read_names(p_rows kl_internal.planned_name[])
returns table (
    provider      text,
    type          text,
    provider_turn text,
    argument      text,
    key           text,
    digest        uuid,
    origins       kl_internal.unknown_attribute[]
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with types as materialized (
        select given.provider, given.type, array_agg(given) as rows
        from unnest(p_rows) as given
        group by given.provider, given.type
    )
    select
        types.provider, types.type, kl_internal.provider_turn(member.name),
        given.argument, parent.key, kl_internal.text_digest(parent.key), given.origins
    from types
    cross join lateral kl_internal.describe_provider(types.provider, types.type) as known
    cross join unnest(known.groups) as member (name)
    cross join unnest(types.rows) as given
    cross join kl_internal.parent_key(given.value) as parent (key);
$$;

-- Whether an unknown value can only identify an object that the same apply creates. Any other
-- attribute of such an object may name an existing one, as the vpc_id of a new load balancer does.
create or replace function kl_internal.is_new_parent(
    p_provider text,
    p_origins  kl_internal.unknown_attribute[]
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(bool_and(
        origin.is_created and origin.attribute in ('id', 'arn', 'name', 'self_link')
        and kl_internal.provider_source(origin.provider) = kl_internal.provider_source(p_provider)
    ), false)
    from unnest(p_origins) as origin;
$$;

-- The turn of a whole group of providers (describe_provider). Inlined.
create or replace function kl_internal.provider_turn(p_group text)
returns text
language sql immutable
as $$
    select 'provider ' || p_group;
$$;

-- The turn that says: the apply of this slice creates a parent, and entries that name it in such an
-- argument. group_id and group_name count as one argument.
create or replace function kl_internal.new_parent_turn(
    p_provider_turn text,
    p_argument      text,
    p_slice         text
)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select concat_ws(
        '.', p_provider_turn, 'new ' || regexp_replace(p_argument, '_(id|arn|name)$', ''),
        kl_internal.text_digest(p_slice)
    );
$$;
