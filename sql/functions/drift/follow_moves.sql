-- The rule: open and accepted findings, and the ignore rules that cover them, go with their object
-- when it moves, also into another state. The history keeps the old address.
-- inventory/predecessors.sql tells which objects have moved.

-- Give the findings and ignore rules of the objects that a version has moved their new addresses,
-- and end the findings of the objects that it has removed or replaced. p_source: the kind of write.
-- p_has_watched: the state has findings that are open, or accepted and not yet ended.
create or replace function kl_internal.follow_moves(
    p_origin      kl_internal.reading_origin,
    p_source      text,
    p_has_watched boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := p_origin.state_id;
    v_old_ids  bigint[];
    v_new_ids  bigint[];
    v_followed bigint[];
begin
    if not p_has_watched and not exists (
        select from kl_internal.drift_rules as rule where rule.state_id = v_state_id
    ) then
        return;
    end if;
    -- Find the objects whose address this version has changed, as pairs of old and new row IDs.
    select array_agg(earlier.id), array_agg(opened.id) into v_old_ids, v_new_ids
    from kl_internal.objects as opened
    cross join lateral kl_internal.link_to(v_state_id, opened.id) as link
    cross join lateral kl_internal.object_of(v_state_id, link.previous_id) as earlier
    where opened.state_id = v_state_id and opened.opened_no = p_origin.version_no
        and link.relation in ('moved', 'bookkeeping') and earlier.path <> opened.path;
    if v_old_ids is not null then
        perform kl_internal.copy_rules(v_state_id, v_old_ids, v_state_id, v_new_ids);
        with moved as materialized (
            select finding.id, opened.path, opened.address, opened.deposed
            from unnest(v_old_ids, v_new_ids) as move (old_id, new_id)
            cross join lateral kl_internal.object_of(v_state_id, move.old_id) as earlier
            cross join lateral kl_internal.watched_findings(v_state_id, earlier.path) as finding
            cross join lateral kl_internal.object_of(v_state_id, move.new_id) as opened
        ),
        followed as (
            update kl_internal.drift as finding
            set path = moved.path, address = moved.address, deposed = moved.deposed
            from moved
            where finding.state_id = v_state_id and finding.id = moved.id
            returning finding.id
        )
        select array_agg(followed.id) into v_followed from followed;

        -- End the findings that the destination address already had, such as a deletion, because
        -- the moved object now has that address.
        perform kl_internal.end_findings(p_origin, array(
            select finding.id
            from unnest(v_new_ids) as move (new_id)
            cross join lateral kl_internal.object_of(v_state_id, move.new_id) as opened
            cross join lateral kl_internal.watched_findings(v_state_id, opened.path) as finding
            where finding.id not in (select unnest(v_followed))
        ), p_source);
    end if;

    -- End the findings of the objects that this version has removed from the state or replaced, as
    -- opposed to updated in place. Keep findings of the kind "deleted", and those that just moved.
    perform kl_internal.end_findings(p_origin, array(
        select finding.id
        from kl_internal.objects as closed
        cross join lateral kl_internal.watched_findings(v_state_id, closed.path) as finding
        where p_has_watched and closed.state_id = v_state_id
            and closed.closed_no = p_origin.version_no and finding.kind <> 'deleted'
            and finding.id not in (select unnest(v_followed))
            and not exists (
                select
                from kl_internal.open_object(v_state_id, closed.path) as opened
                cross join lateral kl_internal.link_to(v_state_id, opened.id) as link
                where link.relation in ('updated', 'bookkeeping', 'identical')
            )
    ), p_source);
end;
$$;

-- Give the objects that have just arrived in another state the findings and rules that they had.
-- p_ids: the objects in their old state. p_addresses: their new addresses.
create or replace function kl_internal.carry_findings(
    p_from_id   uuid,
    p_ids       bigint[],
    p_to_id     uuid,
    p_addresses text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_version_no constant bigint := (kl_internal.current_version(p_to_id)).version_no;
    v_old_ids    bigint[];
    v_new_ids    bigint[];
begin
    select array_agg(earlier.id), array_agg(arrived.id) into v_old_ids, v_new_ids
    from unnest(p_ids, p_addresses) as move (id, address)
    cross join lateral kl_internal.object_of(p_from_id, move.id) as earlier
    cross join lateral kl_internal.open_object(
        p_to_id, kl_internal.object_path(move.address, earlier.deposed)
    ) as arrived;
    perform kl_internal.copy_rules(p_from_id, v_old_ids, p_to_id, v_new_ids);

    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, argument, field, element, is_added, before_id,
        after_id, found_no, found_at, is_stored, left_no, is_inherited, is_announced, plan_verdict,
        settled_by, settled_at, reason, actor, is_expected
    )
    select
        p_to_id, arrived.path, arrived.address, arrived.deposed, finding.kind, finding.argument,
        finding.field, finding.element, finding.is_added,
        kl_internal.copy_unstored(p_from_id, finding.before_id, arrived),
        kl_internal.copy_unstored(p_from_id, finding.after_id, arrived),
        v_version_no, finding.found_at, false,
        case when finding.left_no is not null then v_version_no end, finding.is_inherited,
        finding.is_announced, finding.plan_verdict, finding.settled_by, finding.settled_at,
        finding.reason, finding.actor, finding.is_expected
    from unnest(v_old_ids, v_new_ids) as move (old_id, new_id)
    cross join lateral kl_internal.object_of(p_from_id, move.old_id) as earlier
    cross join lateral kl_internal.object_of(p_to_id, move.new_id) as arrived
    cross join lateral kl_internal.watched_findings(p_from_id, earlier.path) as finding
    where finding.kind in ('changed', 'deleted', 'tolerated', 'ignored')
    order by finding.id;
end;
$$;

-- Copy the ignore rules of moved objects to their new addresses, unless a rule for the same
-- attribute already covers the address. If a rule's address has an instance key, the copy covers
-- only the moved instance. Otherwise it covers the whole block.
create or replace function kl_internal.copy_rules(
    p_from_id uuid,
    p_old_ids bigint[],
    p_to_id   uuid,
    p_new_ids bigint[]
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    insert into kl_internal.drift_rules (state_id, source, address, attribute, reason, actor)
    select p_to_id, rule.source, target.address, rule.attribute, rule.reason, rule.actor
    from unnest(p_old_ids, p_new_ids) as move (old_id, new_id)
    cross join lateral kl_internal.object_of(p_from_id, move.old_id) as earlier
    cross join lateral kl_internal.object_of(p_to_id, move.new_id) as arrived
    cross join lateral kl_internal.rules_for(p_from_id, earlier.address) as rule
    cross join lateral (
        select case
            when strpos(rule.address, '[') > 0 then arrived.address
            else kl_internal.without_keys(arrived.address)
        end
    ) as target (address)
    -- Skip a rule that is too long for an index row.
    where octet_length(target.address || rule.attribute) <= 2000
        and not exists (
            select
            from kl_internal.rules_for(p_to_id, arrived.address) as covering
            where covering.attribute = rule.attribute
        )
    on conflict do nothing;
$$;

-- The row that links an object to its predecessor in an earlier version, and says how the two are
-- related, such as "updated" or "moved". "offset 0" forces an index lookup. Inlined.
create or replace function kl_internal.link_to(p_state_id uuid, p_id bigint)
returns setof kl_internal.predecessors
language sql stable rows 1
as $$
    select link.*
    from kl_internal.predecessors as link
    where link.state_id = p_state_id and link.id = p_id
    offset 0;
$$;
