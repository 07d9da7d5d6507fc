-- The rule: a finding inside a list is identified by an index or by an element's content. If a
-- refresh or a write changes the list so that this becomes ambiguous, its findings are merged into
-- one for the whole list. That finding keeps the oldest one's before_id (the object before the
-- drift), so it lasts until all of their drift is gone.
--
-- Example, for a set whose stored value is [a]:
--
--     the read finds  findings
--     [a, b]          + b
--     [a, c]          [a] -> [a, c], because c may be an edit of b
--     [a]             none

-- Merge the findings at p_path where needed, before they are compared with the new object p_id.
create or replace function kl_internal.widen_findings(p_state_id uuid, p_path text, p_id bigint)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_list record;
begin
    for v_list in
        select distinct known.argument, reshaped.field, cardinality(reshaped.field) as depth
        from (
            select finding.argument, finding.after_id, finding.address, array_agg(finding)
            from kl_internal.watched_findings(p_state_id, p_path) as finding
            where finding.after_id <> p_id
                and (finding.field <> '{}' or finding.element is not null)
            group by finding.argument, finding.after_id, finding.address
        ) as known (argument, after_id, address, findings)
        cross join kl_internal.reshaped_lists(known.findings, p_id) as reshaped (field)
        order by depth desc
    loop
        with merged as materialized (
            -- Merge the list's open findings into one. Merge accepted findings only with those that
            -- were accepted at the same time.
            select
                (array_agg(finding.id order by finding.kind = 'computed', finding.id))[1] as id,
                (array_agg(finding order by kl_internal.kind_rank(finding.kind)))[1] as worst,
                array_agg(finding.id) as all_ids, max(finding.after_id) as after_id,
                bool_and(finding.is_expected or finding.kind = 'computed') as is_expected,
                bool_and(finding.is_announced or finding.kind = 'computed') as is_announced
            from kl_internal.watched_findings(p_state_id, p_path) as finding
            where finding.argument = v_list.argument and finding.field[:v_list.depth] = v_list.field
            group by finding.settled_at
        ),
        removed as (
            delete from kl_internal.drift as finding
            using merged
            where finding.state_id = p_state_id and finding.id = any (merged.all_ids)
                and finding.id <> merged.id
        )
        update kl_internal.drift as finding
        set field = v_list.field, element = null, is_added = false, after_id = merged.after_id,
            kind = (merged.worst).kind, plan_verdict = (merged.worst).plan_verdict,
            is_expected = merged.is_expected, plan_inputs = null,
            is_announced = merged.is_announced and (merged.worst).is_announced
        from merged
        where finding.state_id = p_state_id and finding.id = merged.id;
    end loop;
end;
$$;

-- The field paths of the lists that have changed so much in the object p_id that their findings
-- must be merged. All of p_findings must have the same argument and the same after_id.
create or replace function kl_internal.reshaped_lists(p_findings kl_internal.drift[], p_id bigint)
returns setof uuid[]
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_any  constant kl_internal.drift := p_findings[1];
    v_old  constant jsonb := kl_internal.real_attributes(v_any.state_id, v_any.after_id);
    v_new  constant jsonb := kl_internal.real_attributes(v_any.state_id, p_id);
    v_with record;
begin
    if v_old -> v_any.argument is not distinct from v_new -> v_any.argument then
        return;
    end if;
    v_with := kl_internal.comparison_for(v_any.state_id, p_id, v_any.address);
    -- Never merge the findings of an argument in shared_arguments.sql, because keys identify its
    -- elements in any order.
    if v_with.shared ? v_any.argument then
        return;
    end if;
    return query
    select finding.field[:common.depth]
    from kl_internal.argument_fields(
        v_any.argument, jsonb_build_array(v_old, v_old), jsonb_build_array(v_new, v_new),
        v_with.schema
    ) as change
    cross join unnest(p_findings) as finding
    cross join least(cardinality(change.field), cardinality(finding.field)) as common (depth)
    where change.is_part and change.field[:common.depth] = finding.field[:common.depth] and (
        -- Merge if a list that contains the finding's field has changed as a whole.
        cardinality(change.field) < cardinality(finding.field)
        -- Also merge if the finding is about an element, and its list has changed in another way
        -- than by gaining or losing elements.
        or finding.element is not null and (change.element is null or change.field <> finding.field)
    );
end;
$$;
