-- The rule: Terraform plans classify ("sort") the findings, because a provider's schema cannot tell
-- whether an apply would undo a change. about_drift.sql has the table of results.
--
-- 1. The first plan starts from the live values, which the provider has returned. If it would undo
--    the drift, the verdict is "undone", and the finding's kind is "changed".
-- 2. If the first plan keeps the live value, the block either sets that value ("adopted") or leaves
--    the field alone ("left"). A second plan, from the value before the drift, tells which.
--
-- Example: retention drifts from 30 to 90.
--
--     the block has    first plan  second plan  verdict
--     retention = 30   90 -> 30                 undone
--     retention = 90   90          30 -> 90     adopted
--     no retention     90          30           left
--
-- A finding with the verdict "left" can be tolerated (tolerated_fields.sql). A deletion and a
-- shared argument (one that other resources can manage, see shared_arguments.sql) are never
-- tolerated, so they get only the second plan. computed_verdicts.sql has the rule for computed
-- values.

create or replace function kl.sort_findings(p_state text, p_plans jsonb, p_slice text default '')
returns table (address text, kind text, needs_second_plan boolean)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state  constant kl_internal.states := kl_internal.lock_state_row(p_state);
    v_origin constant kl_internal.reading_origin := kl_internal.new_reading_origin(
        p_state_id => v_state.id,
        p_version_no => v_state.version_no,
        p_is_stored => false,
        p_read_at => clock_timestamp(),
        p_judged_at => clock_timestamp()
    );
    v_object record;
begin
    for v_object in
        select object.*
        from kl_internal.objects_to_plan(v_state.id, p_slice) as object
        -- Skip stale plans: another refresh may have read the object since they were made.
        where p_plans -> object.address -> 'reading' = to_jsonb(object.reading)
    loop
        address := v_object.address;
        needs_second_plan := not kl_internal.sort_object(
            v_origin, v_object.findings, v_object.applied, p_plans -> address
        );
        kind := kl_internal.listed_kind(v_state.id, (v_object.findings[1]).path);
        return next;
    end loop;
    perform kl_internal.remember_named_fields(v_state.id);
end;
$$;

comment on function kl.sort_findings(text, jsonb, text) is
'Decide from plans whether findings are changed, adopted or tolerated.

p_plans maps addresses from kl.findings_to_plan to objects with the following fields. "reading": the
value from that row. "from_live", "from_earlier": the attributes that Terraform plans when it starts
from the row''s live or earlier values, with {"(unknown)": true} for an unknown value. Either is
null if its plan removes the object, and "from_live" also if its plan replaces the object.
"changes_from_live", "changes_from_earlier": whether that plan changes the object at all.
"problem": why a plan cannot be made. "inputs": a digest of the plans'' inputs, or null.
"reads_data": whether the plans also depend on data sources. The planned values are not stored.

In the result, kind is the most serious kind of the object''s findings, or "settled". If
needs_second_plan is true, call again with both plans.
Locks: state row. Raises: KL001, KL101, KL102, KL201, KL205, KL206.
Tags: private, repeatable.';

-- Record the verdicts for the findings of one object. Returns false if another plan is needed: a
-- finding has no verdict, and the client has reported no problem.
-- p_applied: the IDs of the findings after whose detection an apply has run. A finding with the
-- verdict "adopted" ends only if it is among them.
-- p_plans: the object's entry in the argument of kl.sort_findings.
create or replace function kl_internal.sort_object(
    p_origin   kl_internal.reading_origin,
    p_findings kl_internal.drift[],
    p_applied  bigint[],
    p_plans    jsonb
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_first       constant kl_internal.drift := p_findings[1];
    v_with        constant record := kl_internal.comparison_for(
        v_first.state_id, v_first.before_id, v_first.address
    );
    -- A map of normalized attributes. Its keys are the IDs of the findings' objects, and "earlier",
    -- "from_live" and "from_earlier" (kl_internal.judged_plans).
    v_values      constant jsonb := coalesce(
        kl_internal.watched_values(v_first.state_id, v_first.path, v_with.shared) - 'ignored', '{}'
    ) || kl_internal.judged_plans(p_findings, p_plans, v_with.shared);
    v_finding     kl_internal.drift;
    v_verdict     text;
    v_computed    kl_internal.drift[] := '{}';
    v_is_undone   boolean := false;
    v_is_complete boolean := true;
begin
    foreach v_finding in array p_findings loop
        if kl_internal.is_computed_change(v_finding, v_values, v_with.schema) then
            v_computed := v_computed || v_finding;
            continue;
        end if;
        v_verdict := case
            when v_finding.kind = 'deleted' then kl_internal.deletion_verdict(v_finding, p_plans)
            else kl_internal.plan_verdict(v_finding, v_values, v_with.schema, v_with.shared)
        end;
        if v_verdict = 'adopted' and v_finding.id = any (p_applied) then
            -- End the finding, and the accepted findings of the same field or element.
            perform kl_internal.end_findings(p_origin, array(
                select same.id
                from kl_internal.watched_findings(v_finding.state_id, v_finding.path) as same
                where (same.argument, same.field) = (v_finding.argument, v_finding.field)
                    and same.element is not distinct from v_finding.element
            ), 'adopted');
        else
            perform kl_internal.record_verdict(v_finding, v_verdict, p_plans);
        end if;
        v_is_undone := v_is_undone or v_verdict is not distinct from 'undone';
        v_is_complete := v_is_complete and coalesce(v_verdict, p_plans ->> 'problem') is not null;
    end loop;
    -- If the plan changes the object for another reason, it says nothing about computed values.
    if v_computed <> '{}' and not v_is_undone then
        v_is_complete := kl_internal.sort_computed(v_computed, v_values, p_plans) and v_is_complete;
    end if;

    -- Check a shared collection again if the second plan shows that the block sets no element of
    -- it, as with an empty dynamic block. Each element that no other resource manages is then
    -- drift, even if it is stored.
    perform kl_internal.judge_readings(p_origin, array[kl_internal.new_reading(
        p_stored_id => max(finding.after_id),
        p_live_id => max(finding.after_id),
        p_arguments => array_agg(finding.argument)
    )], p_are_unset => true)
    from unnest(p_findings) as finding
    where v_with.shared -> finding.argument ? 'key'
        and v_values -> 'from_earlier' -> finding.argument = '{}'
    having count(*) > 0;
    return v_is_complete;
end;
$$;

-- A map of attributes, normalized by kl_internal.judged_values. The keys "from_live" and
-- "from_earlier" have the results of the first and the second plan, if they were made. The key
-- "earlier" has the values before the drift, from which the second plan starts.
create or replace function kl_internal.judged_plans(
    p_findings kl_internal.drift[],
    p_plans    jsonb,
    p_shared   jsonb
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_agg(plan.name, plan.values)
    from (values
        ('earlier', kl_internal.judged_values(
            kl_internal.plan_start(p_findings, p_shared, p_is_live => false), null
        )),
        ('from_live', kl_internal.judged_values(p_plans -> 'from_live', null)),
        ('from_earlier', kl_internal.planned_arguments(
            nullif(p_plans -> 'from_earlier', 'null'), p_shared
        ))
    ) as plan (name, values)
    where plan.name = 'earlier' or p_plans ? plan.name;
$$;

-- The verdict on one finding: "undone", "adopted", "left", or null if a plan is missing.
-- p_values: the maps of kl_internal.watched_values and kl_internal.judged_plans, merged.
create or replace function kl_internal.plan_verdict(
    p_finding kl_internal.drift,
    p_values  jsonb,
    p_schema  jsonb,
    p_shared  jsonb
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_argument  constant text := p_finding.argument;
    v_is_shared constant boolean := (p_shared ? v_argument) is true;
    v_has_first constant boolean := p_values ? 'from_live' and not v_is_shared;
    -- Choose what to compare with the plans. Without the first plan, as for a shared argument,
    -- compare the whole argument instead of the finding's nested field.
    v_part      constant kl_internal.drift := kl_internal.planned_part(
        p_finding, p_shared, p_is_whole => not v_has_first
    );
    v_intended  constant jsonb := kl_internal.intended_value(v_part, p_values);
    v_live      constant jsonb := kl_internal.finding_value(v_part, v_part.after_id, p_values);
    v_second    constant jsonb := kl_internal.part_of(
        p_values -> 'from_earlier', v_argument, v_part.field, v_part.element
    );
    -- Whether the second plan shows that the resource block sets the live value.
    v_is_given  boolean;
begin
    if v_has_first and not (p_values -> 'from_live' ? v_argument and kl_internal.gives_live_value(
        v_intended, v_live,
        kl_internal.part_of(p_values -> 'from_live', v_argument, v_part.field, null), p_schema
    )) then
        return 'undone';
    elsif not p_values ? 'from_earlier' then
        return null;
    end if;

    v_is_given := case
        when not p_values -> 'from_earlier' ? v_argument then false
        when kl_internal.is_unknown(v_second -> v_argument) then false
        when v_is_shared and v_part.is_added and v_part.element is not null
            then kl_internal.has_planned_fields(v_live -> v_argument, v_second -> v_argument)
        when v_is_shared then kl_internal.gives_live_value(v_intended, v_live, v_second, p_schema)
        -- The second plan keeps the old value, so the block does not set the live one.
        when kl_internal.value_change(
            kl_internal.part_of(p_values -> 'earlier', v_argument, v_part.field, null), v_second,
            p_schema
        ) is distinct from 'changed' then false
        -- An element is adopted: the second plan shows that the block sets the collection, and the
        -- first plan has kept its live elements.
        when p_finding.element is not null and v_has_first then true
        else kl_internal.gives_live_value(v_intended, v_live, v_second, p_schema)
    end;
    return case
        when v_is_given then 'adopted'
        when v_has_first then 'left'
        when v_is_shared then 'undone'
    end;
end;
$$;

-- The verdict on an object that was deleted in the cloud: "adopted" if its resource block no longer
-- has that instance, "undone" if it does, or null without the second plan. The verdict also stays
-- "undone" while the object is in this state, or for a mirror in the old backend's state, because
-- the next refresh would report the deletion again.
create or replace function kl_internal.deletion_verdict(p_finding kl_internal.drift, p_plans jsonb)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when not p_plans ? 'from_earlier' then null
        when p_plans -> 'from_earlier' <> 'null' then 'undone'
        when exists (
            select from kl_internal.open_object(p_finding.state_id, p_finding.path)
            union all
            select
            from kl_internal.removed_imports(
                p_finding.state_id, (kl_internal.current_version(p_finding.state_id)).version_no,
                kl_internal.exact_paths(array[p_finding.path])
            )
        ) then 'undone'
        else 'adopted'
    end;
$$;

-- Store a finding's verdict. If p_verdict is null, the finding keeps its kind. A null plan_inputs
-- makes the next refresh plan the finding again. p_kind: its kind without a verdict.
create or replace function kl_internal.record_verdict(
    p_finding kl_internal.drift,
    p_verdict text,
    p_plans   jsonb,
    p_kind    text default 'changed'
)
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    update kl_internal.drift as finding
    set plan_verdict = coalesce(p_verdict, finding.plan_verdict),
        kind = case
            when finding.kind = 'deleted' or p_verdict is null then finding.kind
            else kl_internal.sorted_kind(p_kind, p_verdict, finding.is_expected)
        end,
        plan_problem = case when p_verdict is null then p_plans ->> 'problem' end,
        plan_inputs = case
            -- Plan again: the deletion is adopted as soon as the object leaves Terraform's state.
            when finding.kind = 'deleted' and p_plans -> 'from_earlier' = 'null' then null
            -- Plan a tolerated finding again if its plans read data sources, because the digest of
            -- the inputs does not cover their results.
            when p_verdict = 'left' and finding.is_expected and p_plans -> 'reads_data' = 'true'
                then null
            when p_verdict is not null then p_plans ->> 'inputs'
        end,
        -- Have the webhook post the finding again if an earlier verdict changes to "undone".
        is_announced = finding.is_announced
            and (p_verdict = 'undone' and finding.plan_verdict <> 'undone') is not true
    where finding.state_id = p_finding.state_id and finding.id = p_finding.id;
$$;

-- Return p_kind, except that "changed" becomes "tolerated" if the verdict is "left" and only fields
-- of kl.tolerated_fields or ignored fields differ (p_is_expected), and that "computed" becomes
-- "changed" if the verdict is "undone". Inlined.
create or replace function kl_internal.sorted_kind(
    p_kind        text,
    p_verdict     text,
    p_is_expected boolean
)
returns text
language sql immutable
as $$
    select case
        when p_kind = 'changed' and p_verdict = 'left' and p_is_expected then 'tolerated'
        when p_kind = 'computed' and p_verdict = 'undone' then 'changed'
        else p_kind
    end;
$$;

-- Return a copy of a finding, widened to a value that can be compared with a plan. An element is
-- widened to its collection, because it is identified by its content, which a plan may not fully
-- know. The elements of a shared collection have keys, and are not widened.
-- p_is_whole: also widen a nested field to its whole argument.
create or replace function kl_internal.planned_part(
    p_finding  kl_internal.drift,
    p_shared   jsonb,
    p_is_whole boolean default false
)
returns kl_internal.drift
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if (p_shared ? p_finding.argument) is not true then
        p_finding.element := null;
        p_finding.is_added := false;
    end if;
    if p_is_whole then
        p_finding.field := '{}';
    end if;
    return p_finding;
end;
$$;

-- Whether the planned value p_given keeps every change from p_intended, the value before the drift,
-- to p_live, and differs from p_intended.
create or replace function kl_internal.gives_live_value(
    p_intended jsonb,
    p_live     jsonb,
    p_given    jsonb,
    p_schema   jsonb
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select not kl_internal.overwrites(p_intended, p_live, p_given, p_schema, p_is_argument => true)
        and kl_internal.value_change(p_intended, p_given, p_schema) is not distinct from 'changed';
$$;

-- Whether the planned element p_planned of a shared collection exists and matches the live element
-- p_live. Both are given as {key: element}. Only the fields whose planned value is known must
-- match, because the provider may fill in the others.
create or replace function kl_internal.has_planned_fields(p_live jsonb, p_planned jsonb)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select not kl_internal.is_empty(p_planned) and not exists (
        select
        from jsonb_each(nullif(p_planned, 'null')) as element
        cross join jsonb_each(element.value) as field
        where not field.value @? '$.**."(unknown)"' and not coalesce(
            kl_internal.overwritten_form(p_live -> element.key -> field.key)
                @> kl_internal.overwritten_form(kl_internal.plain_form(field.value, null, false)),
            field.value in ('false', '0')
        )
    );
$$;
