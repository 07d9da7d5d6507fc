-- These functions split the rows of kl_internal.drift that cover a whole object or argument. Two
-- columns give a row's status:
--
--     settled_at  settled_no  status
--     null        null        open
--     set         null        accepted: not listed, but refreshes still compare with its value
--     set         set         ended: only history, and never converted
--
-- A "shared" argument is one whose contents other resources can manage, such as a security group's
-- ingress (shared_arguments.sql).

-- Split each open or accepted row of the kind changed or ignored into one finding for each changed
-- argument, or for each changed element of a shared collection. Each such row is about a whole
-- object. Then end the accepted findings that have ceased to apply.
create or replace function kl_internal.split_stored_drift()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_row  kl_internal.drift%rowtype;
    v_with record;
begin
    for v_row in
        select old.*
        from kl_internal.drift as old
        where old.settled_no is null and old.kind in ('changed', 'ignored') and old.argument = ''
        order by old.id
    loop
        v_with := kl_internal.comparison_for(v_row.state_id, v_row.after_id, v_row.address);
        insert into kl_internal.drift (
            state_id, path, address, deposed, kind, argument, element, is_added, before_id,
            after_id, found_no, found_at, run_id, left_no, is_announced, settled_by, settled_at,
            reason, actor
        )
        select
            v_row.state_id, v_row.path, v_row.address, v_row.deposed, judged.kind, name.argument,
            part.element, part.element is not null and kl_internal.is_empty(
                kl_internal.part_of(old.values, name.argument, '{}', part.element) -> name.argument
            ),
            v_row.before_id, v_row.after_id, v_row.found_no, v_row.found_at, v_row.run_id,
            v_row.left_no, true, v_row.settled_by, v_row.settled_at, v_row.reason, v_row.actor
        from kl_internal.judged_values(
            kl_internal.real_attributes(v_row.state_id, v_row.before_id), v_with.shared
        ) as old (values)
        cross join kl_internal.judged_values(
            kl_internal.real_attributes(v_row.state_id, v_row.after_id), v_with.shared
        ) as new (values)
        cross join kl_internal.member_names(old.values, new.values) as name (argument)
        left join lateral (
            select kl_internal.text_digest(key)
            from kl_internal.member_names(old.values -> name.argument, new.values -> name.argument)
                as key
            where v_with.shared -> name.argument ? 'key'
        ) as part (element) on true
        cross join kl_internal.part_change(
            kl_internal.part_of(old.values, name.argument, '{}', part.element),
            kl_internal.part_of(new.values, name.argument, '{}', part.element),
            v_with.schema, v_with.ignored
        ) as judged (kind)
        where judged.kind in ('changed', 'ignored');
        if found then
            delete from kl_internal.drift as old
            where old.state_id = v_row.state_id and old.id = v_row.id;
        elsif v_row.settled_at is null then
            -- The open row yielded no finding, because none of its differences counts as drift any
            -- more, as when only the provider's default tags changed. Keep it with the harmless
            -- kind "computed".
            update kl_internal.drift as old
            set kind = 'computed'
            where old.state_id = v_row.state_id and old.id = v_row.id;
        end if;
    end loop;

    update kl_internal.drift as accepted
    set settled_no = accepted.found_no
    where accepted.settled_no is null and accepted.settled_at is not null
        and not kl_internal.still_holds(accepted);
end;
$$;

-- Split each open or accepted finding about a whole argument into one finding for each changed
-- value or element inside it: tags may become tags.owner and tags.team.
-- Shared arguments are skipped, because their findings are never split by nested value. The new
-- rows inherit is_announced, so the webhook does not repeat them.
create or replace function kl_internal.split_stored_arguments()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_row  kl_internal.drift%rowtype;
    v_with record;
begin
    for v_row in
        select old.*
        from kl_internal.drift as old
        where old.settled_no is null and old.argument <> '' and old.field = '{}'
            and old.element is null
        order by old.id
    loop
        v_with := kl_internal.comparison_for(v_row.state_id, v_row.after_id, v_row.address);
        continue when v_with.shared ? v_row.argument;
        insert into kl_internal.drift (
            state_id, path, address, deposed, kind, argument, field, element, is_added, before_id,
            after_id, found_no, found_at, run_id, is_stored, left_no, is_announced, plan_problem,
            settled_by, settled_at, reason, actor
        )
        select
            v_row.state_id, v_row.path, v_row.address, v_row.deposed, judged.kind, v_row.argument,
            part.field, part.element,
            part.element is not null and kl_internal.is_empty(part.stored -> v_row.argument),
            v_row.before_id, v_row.after_id, v_row.found_no, v_row.found_at, v_row.run_id,
            v_row.is_stored, v_row.left_no, v_row.is_announced, v_row.plan_problem,
            v_row.settled_by, v_row.settled_at, v_row.reason, v_row.actor
        from kl_internal.watched_values(v_row.state_id, v_row.path, null) as watched (values)
        cross join kl_internal.field_parts(kl_internal.new_compared_object(
            p_state_id => v_row.state_id,
            p_stored_id => v_row.before_id,
            p_live_id => v_row.after_id,
            p_stored => watched.values -> v_row.before_id::text,
            p_live => watched.values -> v_row.after_id::text,
            p_schema => v_with.schema,
            p_ignored => v_with.ignored
        ), v_row.argument) as part
        cross join kl_internal.part_change(part.stored, part.live, v_with.schema, v_with.ignored)
            as judged (kind)
        where judged.kind is not null;
        if found then
            delete from kl_internal.drift as old
            where old.state_id = v_row.state_id and old.id = v_row.id;
        end if;
    end loop;
end;
$$;

-- Whether a finding that was accepted before the split still applies. If the state no longer
-- has the object, only a deletion (a finding of the kind "deleted") applies. If the state has the
-- object, the first matching case decides:
--
-- - A deletion applies if the object's attributes are the same as before the deletion.
-- - Any other finding about the whole object does not apply.
-- - An added element applies. It stays accepted until a refresh finds it gone.
-- - On a mirror, the finding applies if the state has the accepted value or the value before the
--   drift, because an import restores the earlier value.
-- - In any other state, it applies if the object has not been written since the drift was stored.
create or replace function kl_internal.still_holds(p_accepted kl_internal.drift)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce((
        select case
            when p_accepted.kind = 'deleted' then kl_internal.value_change(
                kl_internal.real_attributes(p_accepted.state_id, p_accepted.before_id),
                kl_internal.real_attributes(p_accepted.state_id, stored.id)
            ) is null
            when p_accepted.argument = '' then false
            when p_accepted.is_added then true
            when kl_internal.is_mirrored(p_accepted.state_id) then present.value in (
                kl_internal.intended_value(p_accepted, watched.values),
                kl_internal.finding_value(p_accepted, p_accepted.after_id, watched.values)
            )
            else stored.id = p_accepted.after_id
        end
        from kl_internal.open_object(p_accepted.state_id, p_accepted.path) as stored
        cross join kl_internal.comparison_for(p_accepted.state_id, stored.id, stored.address)
            as comparison
        cross join kl_internal.watched_values(
            p_accepted.state_id, p_accepted.path, comparison.shared, array[stored.id]
        ) as watched (values)
        cross join kl_internal.finding_value(p_accepted, stored.id, watched.values)
            as present (value)
    ), p_accepted.kind = 'deleted');
$$;
