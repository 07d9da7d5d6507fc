-- These functions open, update or end the finding of one part, which is a field or a collection's
-- element, after a provider has read its object (judge_readings.sql). The "live" value is the one
-- that the provider returned, and the "intended" value is the one before the drift. To "announce" a
-- finding is to post it to the webhook.
--
-- Example, for an argument whose stored value is "small":
--
--     the read finds  result
--     large           a finding: small -> large
--     huge            the same finding, announced again: small -> huge. A user then accepts it.
--     vast            a new finding: huge -> vast
--     huge            that finding ends, because huge is accepted
--     small           the accepted finding is over, too

-- Open, update or end the finding of one part. Returns whether the part has or had a finding.
-- p_object: the live object.
-- p_values: a map from row ID to normalized attributes, for the objects that the existing findings
-- refer to (kl_internal.watched_values).
-- p_ignored: a regular expression for the ignored attribute paths (kl_internal.ignored_pattern).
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
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_type     constant text := kl_internal.type_of(p_origin.state_id, p_object.id);
    v_schema   constant jsonb := kl_internal.drift_schema(p_schema, v_type);
    -- The part's findings that have not ended, oldest first. Only the last can be open; the others
    -- are accepted.
    v_watched  constant kl_internal.drift[] := array(
        select finding
        from kl_internal.watched_findings(p_origin.state_id, p_object.path) as finding
        where finding.argument = p_part.argument and finding.field = p_part.field
            and finding.element is not distinct from p_part.element
        order by finding.id
    );
    v_last     constant kl_internal.drift := v_watched[cardinality(v_watched)];
    v_open_ids constant bigint[] := array_remove(
        array[case when v_last.settled_at is null then v_last.id end], null
    );
    -- Take the intended value from the oldest finding, or else from the state. It is empty for a
    -- part that should exist only if another resource manages it (is_unowned).
    v_intended jsonb := case
        when v_last.id is not null then kl_internal.intended_value(v_watched[1], p_values)
        when p_part.is_unowned then jsonb_build_object(p_part.argument, null)
        else p_part.stored
    end;
    v_kind     text := kl_internal.part_change(v_intended, p_part.live, v_schema, p_ignored);
    -- All of the part's findings end if it is another resource's concern (is_delegated), if it has
    -- its intended value, or if its drift has shrunk to a difference in computed values. They
    -- also end if the part is a revision that has changed nothing (reporting_fields.sql).
    v_is_over  constant boolean := p_part.is_delegated or v_kind is null
        or v_kind = 'computed' and v_last.kind <> 'computed'
            and not kl_internal.is_computed_change(v_last, p_values, v_schema)
        or v_type = 'helm_release' and kl_internal.is_harmless_revision(p_object, p_part);
begin
    if v_schema <> p_schema and kl_internal.is_reshaped_report(v_type, p_part) then
        return v_last.id is not null;
    elsif v_is_over then
        perform kl_internal.end_findings(
            p_origin, array(select finding.id from unnest(v_watched) as finding)
        );
        return v_last.id is not null;
    elsif exists (
        select
        from unnest(v_watched) as accepted
        where accepted.settled_at is not null and kl_internal.part_change(
            kl_internal.finding_value(accepted, accepted.after_id, p_values), p_part.live,
            v_schema, p_ignored
        ) is distinct from 'changed'
    ) then
        -- The live value is one that was accepted, so end only the open finding.
        perform kl_internal.end_findings(p_origin, v_open_ids);
        return true;
    elsif v_open_ids <> '{}' then
        perform kl_internal.update_finding(
            p_origin, p_reading, v_last, p_part, v_schema, p_values, p_ignored
        );
        return true;
    elsif kl_internal.repeats_repair(p_reading, p_object, p_part, v_schema, p_ignored) then
        return true;
    end if;

    perform kl_internal.open_finding(
        p_origin, p_reading, p_object, p_part, v_kind,
        -- After an accepted finding, the new one starts from the accepted value.
        coalesce(v_last.after_id, kl_internal.object_before(p_origin, p_object, p_part, p_values)),
        p_is_added => (p_part.element is not null or p_part.is_unowned)
            and kl_internal.is_empty(v_intended -> p_part.argument),
        p_is_expected => kl_internal.is_expected(
            v_type,
            case
                when v_last.id is null then v_intended
                else kl_internal.finding_value(v_last, v_last.after_id, p_values)
            end,
            p_part.live, v_schema, p_ignored
        )
    );
    return true;
end;
$$;

-- Whether a part only shows a repair that an earlier refresh has found, but not stored. That
-- refresh has ended the finding, but left the drifted value in the state.
create or replace function kl_internal.repeats_repair(
    p_reading kl_internal.reading,
    p_object  kl_internal.objects,
    p_part    kl_internal.part,
    p_schema  jsonb,
    p_ignored text
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_state_id constant uuid := p_object.state_id;
    v_ended    kl_internal.drift;
    v_values   jsonb;
begin
    select ended.* into v_ended
    from kl_internal.object_of(v_state_id, p_reading.stored_id) as stored
    join kl_internal.drift as ended on ended.settled_no >= stored.opened_no
    where ended.state_id = v_state_id and ended.path = p_object.path
        and ended.settled_at is not null  -- as in drift_settled_idx
        and ended.argument = p_part.argument and ended.field = p_part.field
        and ended.element is not distinct from p_part.element
    order by ended.id desc
    limit 1;
    if v_ended.settled_by is distinct from 'refresh' then
        return false;
    end if;
    v_values := kl_internal.watched_values(
        v_state_id, p_object.path,
        kl_internal.shared_arguments_of(kl_internal.type_of(v_state_id, p_object.id)),
        array[v_ended.before_id, v_ended.after_id]
    ) || jsonb_build_object('ignored', p_ignored);
    return kl_internal.finding_value(v_ended, v_ended.after_id, v_values) = p_part.stored
        and kl_internal.part_change(
            kl_internal.intended_value(v_ended, v_values), p_part.live, p_schema, p_ignored
        ) is null;
end;
$$;

-- Insert a new finding. p_before_id: the object with the intended value, or null for the stored
-- one.
-- p_is_added: the part should not exist at all, such as a firewall rule that was added by hand.
-- p_is_expected: only fields of kl.tolerated_fields, or ignored fields, differ.
create or replace function kl_internal.open_finding(
    p_origin      kl_internal.reading_origin,
    p_reading     kl_internal.reading,
    p_object      kl_internal.objects,
    p_part        kl_internal.part,
    p_kind        text,
    p_before_id   bigint,
    p_is_added    boolean,
    p_is_expected boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_left_no bigint;
begin
    if p_is_added and not kl_internal.is_empty(p_part.stored -> p_part.argument) and not exists (
        select
        from kl_internal.watched_findings(p_origin.state_id, p_object.path) as accepted
        where accepted.argument = p_part.argument
            and accepted.element is not distinct from p_part.element
    ) then
        -- An apply has already stored the added element, so record that version in left_no. The
        -- finding is then listed as older drift from the start.
        select stored.opened_no into v_left_no
        from kl_internal.object_of(p_origin.state_id, p_reading.stored_id) as stored;
    end if;
    insert into kl_internal.drift (
        state_id, path, address, deposed, kind, argument, field, element, is_added, before_id,
        after_id, found_no, found_at, run_id, is_stored, left_no, is_inherited, is_expected
    )
    values (
        p_origin.state_id, p_object.path, p_object.address, p_object.deposed, p_kind,
        p_part.argument, p_part.field, p_part.element, p_is_added,
        coalesce(p_before_id, p_reading.stored_id), p_reading.live_id, p_origin.version_no,
        p_origin.judged_at, p_origin.run_id, p_origin.is_stored and p_reading.arguments is null,
        v_left_no, v_left_no is not null and p_origin.is_first, p_is_expected
    );
end;
$$;

-- Choose the before_id (the object with the intended value) for a new finding. Returns the
-- before_id of the argument's oldest open finding that is not "computed", if that object and the
-- stored one agree on this part, or else null. An argument's findings share a before_id because
-- they may later be merged (widen_findings.sql), and the merged finding must not treat earlier
-- drift as intended.
create or replace function kl_internal.object_before(
    p_origin kl_internal.reading_origin,
    p_object kl_internal.objects,
    p_part   kl_internal.part,
    p_values jsonb
)
returns bigint
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_id constant bigint := (
        select finding.before_id
        from kl_internal.watched_findings(p_origin.state_id, p_object.path) as finding
        where finding.argument = p_part.argument and finding.settled_at is null
            and finding.kind <> 'computed'
        order by finding.id
        limit 1
    );
begin
    if p_values ? v_id::text and p_part.stored = kl_internal.part_of(
        p_values -> v_id::text, p_part.argument, p_part.field, p_part.element,
        p_values ->> 'ignored'
    ) then
        return v_id;
    end if;
    return null;
end;
$$;

-- Update an open finding with the part's live value. If the part has drifted to another value, the
-- finding is announced again, and no longer counts as older (left in place by an apply).
create or replace function kl_internal.update_finding(
    p_origin  kl_internal.reading_origin,
    p_reading kl_internal.reading,
    p_finding kl_internal.drift,
    p_part    kl_internal.part,
    p_schema  jsonb,
    p_values  jsonb,
    p_ignored text
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_intended constant jsonb := kl_internal.intended_value(p_finding, p_values);
    v_earlier  constant jsonb := kl_internal.finding_value(p_finding, p_finding.after_id, p_values);
    v_live     constant jsonb := p_part.live;
    v_kind     constant text := coalesce(
        kl_internal.part_change(v_intended, v_live, p_schema, p_ignored), 'computed'
    );
    v_type     constant text := kl_internal.type_of(p_origin.state_id, p_reading.live_id);
    v_expected constant boolean :=
        kl_internal.is_expected(v_type, v_intended, v_live, p_schema, p_ignored);
    v_sorted   constant text := kl_internal.sorted_kind(v_kind, p_finding.plan_verdict, v_expected);
    v_is_new   boolean :=
        kl_internal.part_change(v_earlier, v_live, p_schema, p_ignored) in ('changed', v_kind);
    -- The individual differences from the intended value, as last recorded and as just read.
    v_before   text[];
    v_now      text[];
begin
    if v_is_new then
        v_before := kl_internal.drifted_places(v_intended, v_earlier, p_schema, p_ignored);
        v_now := kl_internal.drifted_places(v_intended, v_live, p_schema, p_ignored);
        -- End the finding if the new value comes from the configuration (judge_write.sql). That is
        -- the case if:
        -- - an apply has stored the value;
        -- - none of the earlier drift remains; and
        -- - the block is now known to set the argument.
        if p_part.stored = v_live and p_part.element is null and not v_now && v_before
            and p_part.argument = any (
                kl_internal.arguments_set_for(p_finding.state_id, p_finding.address)
            )
        then
            perform kl_internal.end_findings(p_origin, array[p_finding.id]);
            return;
        end if;
        v_is_new := v_sorted <> p_finding.kind or not (
            -- A partial repair does not count as new drift.
            v_now <@ v_before and not v_before <@ v_now
            -- While earlier drift remains, a further change does not count as new drift if
            -- Terraform has stored it, or if it is in a tolerated field.
            or v_now && v_before and (
                p_part.stored = v_live
                or kl_internal.is_expected(v_type, p_part.stored, v_live, p_schema, p_ignored)
                or kl_internal.is_expected(v_type, v_earlier, v_live, p_schema, p_ignored)
            )
        );
    end if;
    if v_is_new then
        update kl_internal.drift as finding
        set kind = v_sorted, after_id = p_reading.live_id, found_no = p_origin.version_no,
            found_at = p_origin.judged_at, run_id = p_origin.run_id, left_no = null,
            is_stored = p_origin.is_stored and p_reading.arguments is null, is_inherited = false,
            plan_problem = case when v_sorted = 'computed' then finding.plan_problem end,
            plan_verdict = case
                when v_sorted <> 'computed' or finding.plan_verdict is null
                    or kl_internal.differing_paths(v_earlier, v_live)
                        <@ kl_internal.differing_paths(v_intended, v_earlier)
                then finding.plan_verdict  -- otherwise plan it again (computed_verdicts.sql)
            end,
            plan_inputs = null, is_announced = false, is_expected = v_expected
        where finding.state_id = p_finding.state_id and finding.id = p_finding.id;
    elsif (v_sorted, p_reading.live_id) <> (p_finding.kind, p_finding.after_id) then
        update kl_internal.drift as finding
        set kind = v_sorted, after_id = p_reading.live_id, is_expected = v_expected
        where finding.state_id = p_finding.state_id and finding.id = p_finding.id;
    end if;
end;
$$;
