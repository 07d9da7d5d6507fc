-- The checks with which kl.undo_change refuses an undo. In this file, p_saves has the version
-- numbers of the change to undo, and p_steps has what it did to each object (undo_steps.sql).

-- Refuse to undo a move between two states, because undoing it in only one would leave the objects
-- in both states, or in neither. Raises: KL001.
create or replace function kl_internal.refuse_move_between_states(
    p_state      kl_internal.states,
    p_version_no bigint
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (
        select
        from kl_internal.version_of(p_state.id, p_version_no) as version
        left join kl_internal.version_of(p_state.id, p_version_no - 1) as earlier on true
        -- Only a move between states changes the number of objects.
        where version.source = 'move' and version.object_count is distinct from earlier.object_count
    ) then
        raise exception using
            errcode = 'KL001', detail = json_build_object('version_no', p_version_no),
            message = format(
                'v%s is one side of a move between two states; to take it back, run: %s',
                p_version_no, coalesce(
                    kl_internal.command_to_move_back(p_state, p_version_no),
                    'kl state mv -to-state, in the state that has the objects now'
                )
            );
    end if;
end;
$$;

-- Refuse the undo if a version that it must read is encrypted or pruned. It reads the version
-- before the change's first one (p_first_no), and all later ones. Raises: KL002, KL202.
create or replace function kl_internal.require_readable_since(
    p_state    kl_internal.states,
    p_first_no bigint
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
begin
    select version.* into v_version
    from kl_internal.state_versions as version
    where version.state_id = p_state.id and version.version_no >= p_first_no - 1
        and (version.pruned or version.encrypted)
    order by version.version_no
    limit 1;
    if found then
        raise exception using
            errcode = case when v_version.pruned then 'KL202' else 'KL002' end,
            detail = json_build_object('state', p_state.name, 'version_no', v_version.version_no),
            message = format(
                'that change cannot be undone without the contents of v%s, which %s',
                v_version.version_no,
                case when v_version.pruned then 'kl prune removed' else 'OpenTofu encrypted' end
            );
    end if;
end;
$$;

-- Refuse the undo if a later change has written one of the managed objects in p_steps. Raises:
-- KL307.
create or replace function kl_internal.refuse_later_writes(
    p_state_id uuid,
    p_saves    int8multirange,
    p_steps    kl_internal.undo_step[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_addresses text[];
    v_actors    text[];
    v_phrases   text[];
begin
    select
        array_agg(distinct touched.address), array_agg(distinct version.actor),
        array_agg(format('%s (%s, v%s)', touched.address, version.actor, version.version_no))
    into v_addresses, v_actors, v_phrases
    from (
        select distinct side.path, side.address
        from unnest(p_steps) as step
        cross join lateral (
            values (step.old_path, step.old_address), (step.new_path, step.new_address)
        ) as side (path, address)
        where step.mode = 'managed' and step.kind <> 'relinked' and side.path is not null
    ) as touched
    cross join lateral kl_internal.later_writes(p_state_id, p_saves, touched.path) as write (no)
    cross join lateral kl_internal.version_of(p_state_id, write.no) as version;
    if v_addresses is not null then
        raise exception using
            errcode = 'KL307',
            detail = json_build_object('addresses', v_addresses, 'actors', v_actors),
            message = format(
                'later changes have written %s; undo those first, or take back a move with '
                    'kl state mv',
                kl_internal.name_some(v_phrases)
            );
    end if;
end;
$$;

-- Return the versions outside p_saves that changed the object at p_path after a version in p_saves
-- first wrote it. Writes that only refreshed it or updated details such as its dependencies
-- (is_incidental) are left out. p_path is an address, encoded by object_path.
create or replace function kl_internal.later_writes(
    p_state_id uuid,
    p_saves    int8multirange,
    p_path     text
)
returns setof bigint
language plpgsql stable rows 1
set plan_cache_mode = force_generic_plan  -- plan once
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    with contents as materialized (
        select object.id, object.opened_no, object.closed_no, object.body::text as body
        from kl_internal.objects_ever_at(p_state_id, array[p_path]) as object
        where object.closed_no is null or object.closed_no >= lower(p_saves)
    ),
    writes as materialized (
        select
            coalesce(opened.opened_no, closed.closed_no) as no, closed.id as closed_id,
            opened.id as opened_id, closed.body as old_body, opened.body as new_body
        from (select * from contents where contents.closed_no is not null) as closed
        full join contents as opened on opened.opened_no = closed.closed_no
    ),
    others as materialized (
        select write.*, version.source
        from writes as write
        cross join lateral kl_internal.version_of(p_state_id, write.no) as version
        where not p_saves @> write.no
            and write.no > (select min(own.no) from writes as own where p_saves @> own.no)
            and not kl_internal.is_incidental(version, p_path, write.closed_id, write.opened_id)
    )
    select other.no
    from others as other
    -- Leave out the writes that a later rollback has undone by restoring the earlier values.
    where not exists (
        select
        from others as undone
        join others as repair on repair.source = 'rollback' and repair.no > undone.no
        where other.no between undone.no and repair.no and undone.no >= upper(p_saves)
            and repair.new_body is not distinct from undone.old_body
    );
end;
$$;

-- Whether a version replaced or removed the row p_closed_id of kl_internal.objects only because of
-- a refresh or of Terraform's bookkeeping, such as updated dependencies. Neither kind of write
-- blocks an undo.
-- p_opened_id: the new row, or null.
create or replace function kl_internal.is_incidental(
    p_version   kl_internal.state_versions,
    p_path      text,
    p_closed_id bigint,
    p_opened_id bigint
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := p_version.state_id;
    -- Treat an apply as a refresh if its plan did not change this object, because an apply also
    -- stores the refreshed values of unchanged objects.
    v_is_refresh constant boolean := kl_internal.is_refresh(p_version) or exists (
        select
        from kl_internal.run_of(v_state_id, kl_internal.uuid_or_null(p_version.run_id)) as run
        where run.has_objects and not exists (
            select
            from kl_internal.run_objects as planned
            where planned.state_id = v_state_id and planned.run_id = run.id
                and planned.path_digest = kl_internal.text_digest(p_path)
        )
    );
begin
    if p_opened_id is null then
        return v_is_refresh and not exists (
            select
            from kl_internal.links_from(v_state_id, p_closed_id) as link
            where link.relation in ('moved', 'bookkeeping')
        );
    end if;
    return exists (
        select
        from kl_internal.link_to(v_state_id, p_opened_id) as link
        where link.previous_id = p_closed_id and link.relation <> 'successor'
            and (v_is_refresh or not kl_internal.is_edited_content(v_state_id, p_opened_id))
    );
end;
$$;

-- Refuse to restore an object at an address that another object keeps. This happens if the user
-- selects only part of a chain of moves, such as b to c without a to b. p_closed: the IDs of the
-- current object rows that the undo replaces or removes, which do not count. Raises: KL001.
create or replace function kl_internal.refuse_occupied(
    p_state_id uuid,
    p_steps    kl_internal.undo_step[],
    p_closed   bigint[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_addresses constant text[] := array(
        select occupant.address
        from unnest(p_steps) as step
        cross join lateral kl_internal.open_object(p_state_id, step.old_path) as occupant
        where occupant.id not in (select unnest(p_closed))
    );
begin
    if v_addresses <> '{}' then
        raise exception using
            errcode = 'KL001', detail = json_build_object('addresses', v_addresses),
            message = format(
                'that change also put another object at %s; add that address',
                kl_internal.name_some(v_addresses)
            );
    end if;
end;
$$;

-- Refuse to restore an object that the state now manages at another address. p_closed: the current
-- rows that the undo replaces or removes, which do not count. Raises: KL307.
create or replace function kl_internal.refuse_second_address(
    p_state_id uuid,
    p_steps    kl_internal.undo_step[],
    p_closed   bigint[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_addresses text[];
    v_actors    text[];
    v_phrases   text[];
begin
    select
        array_agg(distinct twin.address), array_agg(distinct twin.actor),
        array_agg(format('%s is now at %s (%s)', twin.address, twin.other_address, twin.actor))
    into v_addresses, v_actors, v_phrases
    from kl_internal.second_addresses(
        p_state_id,
        array(select step.old_id from unnest(p_steps) as step where step.kind <> 'moved'),
        p_closed
    ) as twin;
    if v_addresses is not null then
        raise exception using
            errcode = 'KL307',
            detail = json_build_object('addresses', v_addresses, 'actors', v_actors),
            message = format(
                'the object of %s; move it with kl state mv',
                kl_internal.name_some(v_phrases)
            );
    end if;
end;
$$;
