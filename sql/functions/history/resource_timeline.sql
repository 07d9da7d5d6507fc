create or replace function kl.resource_timeline(p_state text, p_address text)
returns table (
    address                  text,
    deposed_key              text,
    status                   text,
    create_version_no        bigint,
    create_serial            numeric,
    created_at               timestamptz,
    source                   text,
    actor                    text,
    run_id                   text,
    delete_version_no        bigint,
    deleted_at               timestamptz,
    delete_source            text,
    delete_actor             text,
    changed_parts            text[],
    changes                  jsonb,
    tainted                  boolean,
    attributes               jsonb,
    path                     text,
    cut_off                  boolean,
    action                   text,
    author                   text,
    bypassed_policies        text[],
    delete_author            text,
    moved_from               text,
    moved_from_state         text,
    moved_to                 text,
    moved_to_state           text,
    later_address            text,
    delete_bypassed_policies text[],
    earlier_state            text
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state     kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
    v_path      text := kl_internal.find_path(v_state, p_address);
    v_encrypted boolean := (kl_internal.current_version(v_state.id)).encrypted;
begin
    return query
    with lives as (
        -- opened_by identifies the change that wrote a revision, and closed_by the change that
        -- replaced or removed it. Each is the ID of a run, which may have saved several versions,
        -- or the version number if there was no run.
        select
            object.state_id, object.id, object.address, object.deposed, object.path, object.digest,
            object.opened_no, object.closed_no, listed.later_address, opening.serial,
            opening.created_at, opening.source, opening.operation, opening.actor, opening.run_id,
            opening.follows_unknown,
            kl_internal.author_name(opening.imported, opening.identity, opening.actor) as author,
            ending.created_at as closed_at, ending.source as closed_source,
            ending.actor as closed_actor, ending.pruned as is_end_pruned,
            kl_internal.author_name(ending.imported, ending.identity, ending.actor)
                as closed_author,
            coalesce(opening.run_id, object.opened_no::text) as opened_by,
            coalesce(ending.run_id, object.closed_no::text) as closed_by
        from kl_internal.followed_history(v_state.id, v_path) as listed
        cross join lateral kl_internal.object_of(listed.state_id, listed.id) as object
        cross join lateral kl_internal.version_of(object.state_id, object.opened_no) as opening
        left join lateral kl_internal.version_of(object.state_id, object.closed_no) as ending
            on true
    ),
    ordered as (
        select
            life.*, arrival.*, departure.*,
            lead(life.opened_by) over at_address = life.closed_by
                and lead(arrival.moved_from) over at_address is null as is_superseded,
            -- The previous revision at this address, unless that object has moved away.
            case when lag(departure.moved_to) over at_address is null
                then lag(life.closed_by) over at_address
            end as last_closed_by,
            lag(life.id) over at_address as last_id, lag(life.digest) over at_address as last_digest
        from lives as life
        cross join lateral kl_internal.arrival_of(life.state_id, life.id) as arrival
        left join lateral kl_internal.departure_of(life.state_id, life.id) as departure on true
        -- Skip intermediate revisions, which the same apply wrote and then replaced or removed.
        where life.closed_by is distinct from life.opened_by
        window at_address as (partition by life.state_id, life.path order by life.opened_no)
    ),
    described as (
        select
            life.*,
            case
                when life.moved_from is not null then 'moved'
                when life.last_closed_by = life.opened_by and life.is_new then 'replaced'
                when life.last_closed_by = life.opened_by then 'updated'
                when life.earlier_id is null and life.follows_unknown then 'found'
                when life.is_new or life.earlier_id is null then 'added'
                when life.is_back then 'restored'
                else 'updated'
            end as action,
            case
                when life.moved_from is not null then life.earlier_id
                when life.last_closed_by = life.opened_by then life.last_id
            end as compared_id,
            life.last_closed_by is distinct from life.opened_by and exists (
                select
                from kl_internal.version_of(life.state_id, life.opened_no - 1) as base
                where base.pruned
            ) as cut_off
        from ordered as life
    )
    select
        life.address, life.deposed,
        case
            when life.closed_no is null and v_encrypted then 'encrypted'
            when life.moved_to is not null then 'moved'
            when life.is_superseded then 'superseded'
            when life.is_end_pruned then 'pruned'  -- a next revision may be gone
            when life.closed_no is not null then 'removed'
            when life.moved_from is not null then 'current'
            when life.last_closed_by <> life.opened_by and not life.cut_off then 'restored'
            when life.last_closed_by is not null and life.source = 'rollback' then 'restored'
            else 'current'
        end,
        life.opened_no, life.serial, life.created_at, life.source, life.actor, life.run_id,
        life.closed_no, life.closed_at, life.closed_source, life.closed_actor,
        case
            when life.digest = life.last_digest
                and kl_internal.is_rewrite(life.source, life.operation) then '{replaced}'
            else difference.changed_parts
        end,
        difference.changes, revision.document @> '{"status": "tainted"}',
        kl_internal.attributes_of(life.state_id, life.id), life.path, life.cut_off, life.action,
        life.author, kl_internal.bypassed_policies(life.state_id, life.opened_no),
        life.closed_author, life.moved_from, life.moved_from_state, life.moved_to,
        life.moved_to_state, life.later_address,
        kl_internal.bypassed_policies(life.state_id, life.closed_no),
        kl_internal.short_name_anywhere(nullif(life.state_id, v_state.id))
    from described as life
    cross join lateral kl_internal.revision_of(life.state_id, life.id) as revision
    left join lateral kl_internal.compare_contents(life.state_id, life.compared_id, life.id)
        as difference on true
    cross join lateral coalesce(
        kl_internal.object_path(life.later_address, life.deposed), life.path
    ) as latest (path)
    order by
        kl_internal.natural_key(latest.path) collate "C", latest.path collate "C",
        life.created_at, life.opened_no;
end;
$$;

comment on function kl.resource_timeline(text, text) is
'Show the history of a resource: one row for each change, with the changed attributes.

p_address: an instance, or a resource, module or output. An apply is one change, however often
Terraform saved during it. action: what the change did: added, updated, replaced, moved, found (as
in kl.resource_changes), or restored (the same object is back in the state). status: what became of
it: current; restored (added again after a removal, or by a rollback); superseded (changed later);
moved; removed; encrypted (the client encrypts the state now); pruned (it was changed or removed in
a pruned version). changes, changed_parts: as in kl.diff_versions. changed_parts is {replaced} if kl
apply has replaced the object with an equal one. cut_off: kl prune has removed the earlier history,
so the object may be older. author, bypassed_policies: as in kl.activity.
An object that has moved to p_address brings the rows of its earlier addresses, in which
later_address says where it went. earlier_state: the state of such a row and of its versions, if it
is not p_state. You get these rows only if you can view that state. moved_from, moved_to: the other
address of a move. moved_from_state, moved_to_state: the other state of a move between states. They
are null within one state, and "" if you cannot view a state of that name.
Raises: KL001, KL101, KL102, KL201, KL203, KL206.
Tags: analysts, report.';

-- The revisions at or below p_path, and those that their objects had before they moved there,
-- including the objects that they have replaced. later_address is null for the former, and the
-- address at which the object arrived for the latter. A revision can be both. It then counts as the
-- latter only if its object has returned to the same address, so that each move is listed once.
create or replace function kl_internal.followed_history(p_state_id uuid, p_path text)
returns table (state_id uuid, id bigint, later_address text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select distinct on (listed.state_id, listed.id) listed.*
    from kl_internal.history_below(p_state_id, p_path) as object
    cross join lateral (
        select p_state_id, object.id, null
        union all
        (
            with recursive earlier (state_id, id) as (
                select previous.*
                from kl_internal.link_to(p_state_id, object.id) as link
                cross join lateral kl_internal.previous_revision(link) as previous
                where link.relation = 'moved'
                union all
                select previous.*
                from earlier
                cross join lateral kl_internal.link_to(earlier.state_id, earlier.id) as link
                cross join lateral kl_internal.previous_revision(link) as previous
            )
            select earlier.state_id, earlier.id, object.address from earlier
        )
    ) as listed (state_id, id, later_address)
    cross join lateral kl_internal.object_of(listed.state_id, listed.id) as revision
    order by
        listed.state_id, listed.id, listed.later_address is distinct from revision.address,
        listed.later_address is not null, object.opened_no;
$$;

-- The revision that a link leads back to, which may be in another state. Inlined.
create or replace function kl_internal.previous_revision(p_link kl_internal.predecessors)
returns table (state_id uuid, id bigint)
language sql stable rows 1
as $$
    select p_link.state_id, p_link.previous_id where p_link.previous_id is not null
    union all
    select departed.*
    from kl_internal.departed_revision(p_link) as departed
    where p_link.previous_id is null and p_link.relation = 'moved';
$$;

-- How the run that wrote the revision p_id came by its object, in one row. earlier_id: the object's
-- last revision before that run. is_new: the run has created the object. is_back: the object had
-- left the state before that run.
create or replace function kl_internal.arrival_of(p_state_id uuid, p_id bigint)
returns table (
    earlier_id bigint, is_new boolean, is_back boolean, moved_from text, moved_from_state text
)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_object constant kl_internal.objects := (
        select object from kl_internal.object_of(p_state_id, p_id) as object
    );
    v_link   kl_internal.predecessors;
begin
    earlier_id := p_id;
    loop
        select link.* into v_link from kl_internal.link_to(p_state_id, earlier_id) as link;
        is_new := v_link.relation is not distinct from 'successor';
        is_back := v_link.relation is not distinct from 'restored';
        earlier_id := case when not is_new then v_link.previous_id end;
        moved_from := coalesce(v_link.previous_address, moved_from);
        exit when not exists (
            select
            from kl_internal.object_of(p_state_id, earlier_id) as earlier
            cross join lateral kl_internal.version_of(p_state_id, earlier.opened_no) as save
            cross join kl_internal.version_of(p_state_id, v_object.opened_no) as last_save
            where save.run_id = last_save.run_id
        );
    end loop;
    if v_link.relation = 'moved' and v_link.previous_id is null then
        moved_from_state := kl_internal.viewable_name((
            select min(move.other_state)
            from kl_internal.moves as move
            where move.state_id = p_state_id and move.version_no = v_object.opened_no
        ));
    elsif is_new or v_link.relation is null then
        moved_from := null;  -- the run has moved only its own new object
    end if;
    return next;
end;
$$;

-- Where the object went whose revision p_id has ended by a move. No row after any other end.
create or replace function kl_internal.departure_of(p_state_id uuid, p_id bigint)
returns table (moved_to text, moved_to_state text)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    select follower.address, null
    from kl_internal.links_from(p_state_id, p_id) as link
    cross join lateral kl_internal.object_of(p_state_id, link.id) as follower
    where link.relation = 'moved'
    union all
    select move.to_address, kl_internal.viewable_name(move.other_state)
    from kl_internal.object_of(p_state_id, p_id) as object
    cross join lateral kl_internal.moves_from(p_state_id, object.address) as move
    where move.version_no = object.closed_no and move.other_state is not null
    limit 1;
end;
$$;

-- p_name if the caller may view a state with this short name, or else ''.
create or replace function kl_internal.viewable_name(p_name text)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(min(state.short_name), '')
    from kl_internal.secured_states as state
    where state.short_name = p_name;
$$;
