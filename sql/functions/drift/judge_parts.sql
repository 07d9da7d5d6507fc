-- Which parts of an object need a decision (judge_readings.sql), and the decision for one of them.
--
-- Example, for an argument whose stored value is "small":
--
--     the read finds  result
--     large           a finding: small -> large
--     huge            the same finding, and no second announcement: small -> huge. It is accepted.
--     vast            a new finding: huge -> vast
--     huge            that finding ends, because huge is accepted
--     small           the accepted finding is over, too

-- The parts that differ, that have a finding, or that may lack an owner. p_stored, p_live and
-- p_planned are attributes. p_last_at: when the previous refresh began.
create or replace function kl_internal.parts_to_judge(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_object  kl_internal.objects,
    p_stored  jsonb,
    p_live    jsonb,
    p_planned jsonb,
    p_schema  jsonb,
    p_shared  jsonb,
    p_last_at timestamptz
)
returns setof kl_internal.part
language plpgsql stable rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_live     constant jsonb := kl_internal.judged_values(p_live, p_shared);
    v_stored   constant jsonb := case
        when p_stored = p_live then v_live
        else kl_internal.judged_values(p_stored, p_shared)
    end;
    v_planned  constant jsonb := case when jsonb_typeof(p_planned) = 'object' then
        kl_internal.planned_arguments(p_planned, p_shared)
    end;
    v_watched  constant kl_internal.drift[] := array(
        select finding
        from kl_internal.watched_findings(p_origin.state_id, p_object.path) as finding
        where finding.argument <> ''
    );
    v_names    constant text[] := case when p_shared is not null then
        kl_internal.arguments_set_for(p_origin.state_id, p_object.address)
    end;
    v_argument text;
    v_is_unset boolean;
    v_owned    uuid[];
    v_disowned uuid[];
    v_whole    constant uuid := '00000000-0000-0000-0000-000000000000';
begin
    for v_argument in
        select member.name
        from kl_internal.member_names(v_stored, v_live) as member (name)
        where v_stored -> member.name is distinct from v_live -> member.name
            -- An argument that a newer provider has introduced has no value to compare with.
            and (v_stored ? member.name or p_schema is null)
            or p_shared -> member.name ? 'key' and v_live -> member.name <> '{}'
                and kl_internal.is_unset(v_names, member.name, p_shared)
        union
        select finding.argument from unnest(v_watched) as finding
        order by 1
    loop
        v_is_unset := p_shared ? v_argument and (
            kl_internal.is_unset(v_names, v_argument, p_shared)
            or v_planned -> v_argument = '{}'  -- such as a dynamic block without elements
        ) is true;
        v_owned := '{}';
        v_disowned := '{}';
        if p_shared ? v_argument then
            -- An owner that has ended since the object was last read explains what it took away.
            select
                coalesce(array_agg(claimed.id) filter (
                    where claim.ended_at > p_origin.read_at
                ), '{}'),
                coalesce(array_agg(claimed.id) filter (
                    where claim.ended_at >= greatest(p_last_at, written.created_at)
                ), '{}')
            into v_owned, v_disowned
            from kl_internal.object_of(p_origin.state_id, p_reading.stored_id) as stored
            cross join lateral kl_internal.version_of(p_origin.state_id, stored.opened_no)
                as written
            cross join kl_internal.claims_on(
                p_origin.state_id, p_object.id, p_live, p_shared -> v_argument
            ) as claim
            cross join coalesce(claim.element, v_whole) as claimed (id);
        end if;

        if (p_shared -> v_argument ? 'key') is not true then
            return next (
                v_argument, null, jsonb_build_object(v_argument, v_stored -> v_argument),
                jsonb_build_object(v_argument, v_live -> v_argument),
                case when v_planned ? v_argument then
                    jsonb_build_object(v_argument, v_planned -> v_argument)
                end,
                false,
                case
                    when v_whole = any (v_owned) then true
                    when kl_internal.is_empty(v_live -> v_argument)
                        then v_is_unset or v_whole = any (v_disowned)
                    -- A removed owner leaves no policy behind, so this one is somebody else's.
                    else v_whole = any (v_disowned)
                        and (v_argument <> 'policy' or p_shared -> v_argument ? 'has_defaults')
                end
            )::kl_internal.part;
            continue;
        end if;
        return query
        select
            v_argument, element.id, kl_internal.part_of(v_stored, v_argument, element.id),
            kl_internal.part_of(v_live, v_argument, element.id),
            case when v_planned ? v_argument and not kl_internal.is_unknown(v_planned -> v_argument)
            then
                kl_internal.part_of(v_planned, v_argument, element.id)
            end,
            judged.is_unowned, judged.is_delegated
        from (
            select
                kl_internal.text_digest(key) as id, v_live -> v_argument ? key as is_live,
                v_stored -> v_argument -> key is distinct from v_live -> v_argument -> key
                    as differs
            from kl_internal.member_names(v_stored -> v_argument, v_live -> v_argument) as key
        ) as present
        full join (
            select distinct finding.element as id, true as is_watched
            from unnest(v_watched) as finding
            where finding.argument = v_argument
        ) as watched using (id)
        cross join lateral (select coalesce(present.id, watched.id)) as element (id)
        cross join lateral (
            select
                v_is_unset and not p_shared -> v_argument ? 'has_defaults',
                array[element.id, v_whole] && v_owned or present.is_live is not true and (
                    v_is_unset or array[element.id, v_whole] && v_disowned
                )
        ) as judged (is_unowned, is_delegated)
        where watched.is_watched
            or not judged.is_delegated and (present.differs or judged.is_unowned);
    end loop;
end;
$$;

-- Open, update or end the finding of one part. Returns whether the part has or had a finding.
-- p_values: see kl_internal.watched_values.
create or replace function kl_internal.judge_part(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_object  kl_internal.objects,
    p_part    kl_internal.part,
    p_schema  jsonb,
    p_values  jsonb,
    p_ignored text
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    -- The oldest comes first. All but the last are accepted.
    v_watched  constant kl_internal.drift[] := array(
        select finding
        from kl_internal.watched_findings(p_origin.state_id, p_object.path) as finding
        where finding.argument = p_part.argument
            and finding.element is not distinct from p_part.element
        order by finding.id
    );
    v_last     constant kl_internal.drift := v_watched[cardinality(v_watched)];
    v_open_ids constant bigint[] := array_remove(
        array[case when v_last.settled_at is null then v_last.id end], null
    );
    v_intended jsonb := case
        when v_last.id is not null then kl_internal.intended_value(v_watched[1], p_values)
        when p_part.is_unowned then jsonb_build_object(p_part.argument, null)
        else p_part.stored
    end;
    v_kind     text := kl_internal.part_change(v_intended, p_part.live, p_schema, p_ignored);
    v_finding  kl_internal.drift%rowtype;
    v_ended_by constant text := case
        when p_part.is_delegated or v_kind is null then 'refresh'
        when v_kind = 'computed' and v_last.kind <> 'computed' then 'refresh'
        when v_kind = 'changed' and kl_internal.is_adopted(p_part, v_intended, p_schema)
            then 'adopted'
    end;
begin
    if v_ended_by is not null then
        perform kl_internal.end_findings(
            p_origin, array(select finding.id from unnest(v_watched) as finding), v_ended_by
        );
        return v_last.id is not null;
    elsif exists (
        select
        from unnest(v_watched) as accepted
        where accepted.settled_at is not null and kl_internal.part_change(
            kl_internal.finding_value(accepted, accepted.after_id, p_values), p_part.live,
            p_schema, p_ignored
        ) is distinct from 'changed'
    ) then
        perform kl_internal.end_findings(p_origin, v_open_ids);
        return true;
    elsif v_open_ids <> '{}' then
        perform kl_internal.update_finding(
            p_origin, p_reading, v_last, p_part.live, p_schema, p_values, p_ignored
        );
        return true;
    end if;

    -- A new finding. After an accepted one, it starts from the accepted value.
    v_finding.is_added := p_part.element is not null
        and kl_internal.is_empty(v_intended -> p_part.argument);
    if v_finding.is_added and v_last.id is null
        and not kl_internal.is_empty(p_part.stored -> p_part.argument)
    then
        select stored.opened_no into v_finding.left_no  -- an apply has stored the element
        from kl_internal.object_of(p_origin.state_id, p_reading.stored_id) as stored;
    end if;
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, argument, element, is_added, before_id, after_id,
        found_no, found_at, run_id, is_stored, left_no, is_inherited
    )
    values (
        p_origin.state_id, p_object.path, p_object.address, p_object.deposed, v_kind,
        p_part.argument, p_part.element, v_finding.is_added,
        coalesce(v_last.after_id, p_reading.stored_id), p_reading.live_id, p_origin.version_no,
        p_origin.judged_at, p_origin.run_id, p_origin.is_stored and p_reading.arguments is null,
        v_finding.left_no, v_finding.left_no is not null and p_origin.is_first
    );
    return true;
end;
$$;

-- Follow a new reading of an open finding. Another value makes the finding recent again. It is
-- announced again only if the drift has spread, for example to a second tag.
create or replace function kl_internal.update_finding(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_finding kl_internal.drift,
    p_live    jsonb,
    p_schema  jsonb,
    p_values  jsonb,
    p_ignored text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- a cached plan may date from when the table was small
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
as $$
declare
    v_intended constant jsonb := kl_internal.intended_value(p_finding, p_values);
    v_earlier  constant jsonb := kl_internal.finding_value(p_finding, p_finding.after_id, p_values);
    v_kind     constant text := coalesce(
        kl_internal.part_change(v_intended, p_live, p_schema, p_ignored), 'computed'
    );
    v_step     constant text := kl_internal.part_change(v_earlier, p_live, p_schema, p_ignored);
begin
    if v_step in ('changed', v_kind) then
        update kl_internal.drift as finding
        set kind = v_kind, after_id = p_reading.live_id, found_no = p_origin.version_no,
            found_at = p_origin.judged_at, run_id = p_origin.run_id, left_no = null,
            is_stored = p_origin.is_stored and p_reading.arguments is null, is_inherited = false,
            plan_problem = null,
            is_announced = finding.is_announced
                and kl_internal.drifted_places(v_intended, p_live, p_schema, p_ignored)
                    <@ kl_internal.drifted_places(v_intended, v_earlier, p_schema, p_ignored)
        where finding.state_id = p_finding.state_id and finding.id = p_finding.id;
    elsif (v_kind, p_reading.live_id) <> (p_finding.kind, p_finding.after_id) then
        update kl_internal.drift as finding
        set kind = v_kind, after_id = p_reading.live_id
        where finding.state_id = p_finding.state_id and finding.id = p_finding.id;
    end if;
end;
$$;

-- The paths at which two values of a part differ. An added or removed element is its own place,
-- because its index may change.
create or replace function kl_internal.drifted_places(
    p_old     jsonb,
    p_new     jsonb,
    p_schema  jsonb,
    p_ignored text
)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select case
            when change ->> 'path' ~ '\[\d+\]$' then (change - 'path')::text
            else change ->> 'path'
        end
        from kl_internal.without_ignored(p_old, p_ignored) as old (value)
        cross join kl_internal.without_ignored(p_new, p_ignored) as new (value)
        cross join jsonb_array_elements(kl_internal.real_changes(
            kl_internal.changes_below('', old.value, new.value, old.value, new.value, p_schema)
        )) as change
    );
$$;
