-- The rule: whatever a plan would undo is drift, even in a computed attribute. A provider can plan
-- an update because of such a value, as Helm's does for a release whose status is "failed". So a
-- computed change gets the two plans of sort_findings.sql, too:
--
--     the plan from the live value     the plan from the earlier one  verdict  kind
--     leaves the object alone          not needed                     left     computed
--     plans another known value        any                            undone   changed
--     changes the object otherwise     leaves it alone                undone   changed
--     changes the object otherwise     changes it, too                left     computed
--
-- In the last row, an edit of the block is pending. The second plan cannot decide alone, because a
-- provider may plan from what it finds in the cloud, as Helm's does for "resources". Both plans
-- then change the object.
--
-- A finding with the verdict "left" is planned again only if it spreads to another path inside its
-- value. So a value that changes at every read, such as an ETag, costs one plan.

-- Whether an open finding of the kind "computed" needs a plan. It does not while a plan changes its
-- object for another reason. A failed plan is repeated only once the value has stopped changing.
create or replace function kl_internal.awaits_verdict(p_finding kl_internal.drift)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_finding.argument <> '' and p_finding.plan_verdict is null and (
        p_finding.plan_problem is null or p_finding.found_at < (
            select max(run.started_at)
            from kl_internal.last_stored_refreshes(p_finding.state_id) as run
        )
    ) and not exists (
        select
        from kl_internal.watched_findings(p_finding.state_id, p_finding.path) as sibling
        where sibling.settled_at is null
            and (sibling.kind = 'deleted' or sibling.plan_verdict = 'undone')
    );
$$;

-- Whether a finding is about computed values, even if a plan has made it drift.
-- p_values: see kl_internal.watched_values.
create or replace function kl_internal.is_computed_change(
    p_finding kl_internal.drift,
    p_values  jsonb,
    p_schema  jsonb
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_finding.kind = 'changed' and p_finding.plan_verdict = 'undone' then
        return kl_internal.value_change(
            kl_internal.intended_value(p_finding, p_values),
            kl_internal.finding_value(p_finding, p_finding.after_id, p_values), p_schema
        ) is not distinct from 'computed';
    end if;
    return p_finding.kind is not distinct from 'computed';
end;
$$;

-- Record the verdicts for the computed findings of one object. Returns false if the second plan is
-- needed. p_values, p_plans: as in kl_internal.sort_object.
create or replace function kl_internal.sort_computed(
    p_findings kl_internal.drift[],
    p_values   jsonb,
    p_plans    jsonb
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_is_changed constant boolean := p_plans @> '{"changes_from_live": true}';
    v_is_cause   constant boolean := p_plans @> '{"changes_from_earlier": false}';
    v_is_planned constant boolean := p_plans ? 'from_live'
        and (not v_is_changed or p_plans ? 'from_earlier');
begin
    -- Several values may have changed. Blame those that the plan treats most like drift.
    perform kl_internal.record_verdict(ranked.finding, case
        when not v_is_planned then null
        when v_is_changed and ranked.is_overwritten then 'undone'
        when v_is_changed and v_is_cause and ranked.rank = ranked.best then 'undone'
        else 'left'
    end, p_plans, p_kind => 'computed')
    from (
        select
            finding, judged.rank, min(judged.rank) over () as best,
            -- The client sends no values for a replacement.
            p_plans -> 'from_live' <> 'null' and kl_internal.overwrites(
                intended, live, planned, null, p_is_argument => false
            ) as is_overwritten
        from unnest(p_findings) as finding
        cross join kl_internal.part_of(
            p_values -> 'from_live', finding.argument, finding.field, finding.element
        ) as planned
        cross join kl_internal.intended_value(finding, p_values) as intended
        cross join kl_internal.finding_value(finding, finding.after_id, p_values) as live
        cross join lateral (
            select case planned
                when intended then 1
                when live then 3
                else 2  -- it becomes unknown
            end
        ) as judged (rank)
    ) as ranked;
    return v_is_planned or p_plans ? 'problem';
end;
$$;

-- The paths at which two values differ, also inside JSON-encoded strings.
create or replace function kl_internal.differing_paths(p_old jsonb, p_new jsonb)
returns text[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select distinct leaf.path
        from (values (p_old, false), (p_new, true)) as side (value, is_new)
        cross join kl_internal.leaves_of(kl_internal.overwritten_form(side.value)) as leaf
        group by leaf.path, leaf.value
        having count(distinct side.is_new) = 1
    );
$$;
