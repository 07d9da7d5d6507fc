-- The rule: a finding ends if the configuration has adopted the drifted value. Only a plan can
-- tell, and only one that starts from the value before the drift: from the drifted value, a plan is
-- also empty if the block leaves the argument alone.
--
-- Example: retention drifts from 30 to 90, and an apply stores 90. The next refresh in the root
-- module plans that block from 30. If the plan gives 90, the finding ends as "adopted".
--
-- kl asks for the objects to plan, and passes the planned values to kl.commit_refresh.

create or replace function kl.drift_to_plan(p_state text, p_blocks jsonb, p_slice text default '')
returns table (address text, attributes jsonb)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:write')).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    select finding.address, coalesce(
        jsonb_object_agg(earlier.key, earlier.value) filter (where earlier.key is not null), '{}'
    )
    from kl_internal.findings_to_plan(v_state_id, v_paths, p_blocks) as finding
    cross join kl_internal.comparison_for(v_state_id, finding.before_id, finding.address)
        as comparison
    cross join kl_internal.real_attributes(v_state_id, finding.before_id) as before (attributes)
    left join lateral (
        select name, case
            -- From an empty collection, a plan has exactly the elements that the block sets.
            when comparison.shared -> name ? 'key' then '[]'
            else before.attributes -> name
        end
        from unnest(array[
            finding.argument, kl_internal.effective_name(before.attributes, finding.argument)
        ]) as name
        where finding.kind = 'changed'
    ) as earlier (key, value) on true
    group by finding.path, finding.address
    order by finding.path;
end;
$$;

comment on function kl.drift_to_plan(text, jsonb, text) is
'List the objects whose drift the configuration may have adopted, and the values to plan them from.

p_blocks: the arguments that each resource block sets, as for kl.commit_refresh. attributes: the
drifted arguments with their values before the drift. It is empty for a deleted object, whose block
may no longer have that instance. Nothing is masked, so this needs the permission to write.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.';

-- The open findings that an apply has left or stored, and that a plan can say something about.
create or replace function kl_internal.findings_to_plan(
    p_state_id uuid,
    p_paths    kl_internal.paths,
    p_blocks   jsonb
)
returns setof kl_internal.drift
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select finding.*
    from kl_internal.drift as finding
    cross join lateral (
        select array(select jsonb_array_elements_text(block.names))
        from (select p_blocks -> kl_internal.without_keys(finding.address)) as block (names)
        where block.names is not null
    ) as block (names)
    where finding.open_state = p_state_id and p_paths @> finding.path and finding.deposed is null
        and finding.kind in ('changed', 'deleted')
        and (
            finding.left_no is not null
            or finding.found_at < (select kl_internal.last_apply_at(p_state_id))
        )
        and case
            when finding.kind = 'deleted'
                then strpos(finding.address, '[') > 0 or block.names && '{count,for_each}'
            else (
                select not kl_internal.is_hidden_from_plan(
                    block.names, finding.argument, comparison.schema, comparison.shared
                ) and (
                    -- A schema does not say whether a provider computes a nested block.
                    finding.argument = any (block.names)
                    or (kl_internal.member_schema(comparison.schema, finding.argument) ? 'block')
                        is not true
                    or kl_internal.is_empty(
                        kl_internal.real_attributes(p_state_id, finding.after_id)
                            -> finding.argument
                    )
                )
                from kl_internal.comparison_for(p_state_id, finding.after_id, finding.address)
                    as comparison
            )
        end;
$$;

-- When a state's last apply began. One without changes writes no version, and kl does not even
-- start Terraform for it.
create or replace function kl_internal.last_apply_at(p_state_id uuid)
returns timestamptz
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select greatest(
        (
            select event.occurred_at
            from kl_internal.events as event
            where event.state_id = p_state_id and event.kind = 'lock'
                and event.detail #>> '{lock,Operation}' = 'OperationTypeApply'
            order by event.id desc
            limit 1
        ),
        (
            select max(run.started_at)
            from kl_internal.apply_runs as run
            where run.state_id = p_state_id and run.status = 'committed'
        )
    );
$$;

-- Whether a plan from the intended value gives a part its live value.
create or replace function kl_internal.is_adopted(
    p_part     kl_internal.part,
    p_intended jsonb,
    p_schema   jsonb
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_part.planned is null then false
        -- An added element. The provider may fill in the fields that the block leaves out.
        when p_part.element is not null and kl_internal.is_empty(p_intended -> p_part.argument)
            then not kl_internal.is_empty(p_part.planned -> p_part.argument) and not exists (
                select
                from jsonb_each(p_part.planned -> p_part.argument) as element
                cross join jsonb_each(element.value) as field
                where not field.value @? '$.**."(unknown)"' and not coalesce(
                    kl_internal.overwritten_form(
                        p_part.live -> p_part.argument -> element.key -> field.key
                    ) @> kl_internal.overwritten_form(
                        kl_internal.plain_form(field.value, null, false)
                    ),
                    field.value in ('false', '0')
                )
            )
        else not kl_internal.overwrites(
            p_intended, p_part.live, p_part.planned, p_schema, p_is_argument => true
        ) and kl_internal.value_change(p_intended, p_part.planned, p_schema) is not null
    end;
$$;

-- After the readings of a refresh in the root module: end the deletions that the configuration has
-- adopted, and note on the other findings whether their plan failed. p_gone: the objects that the
-- refresh did not find. They are still in Terraform's state, so the next one would list them anew.
create or replace function kl_internal.finish_adoption(
    p_origin kl_internal.reading_origin,
    p_paths  kl_internal.paths,
    p_blocks jsonb,
    p_plan   jsonb,
    p_gone   bigint[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := p_origin.state_id;
begin
    perform kl_internal.end_findings(p_origin, array(
        select finding.id
        from kl_internal.drift as finding
        where finding.watched_state = v_state_id and finding.kind = 'deleted'
            and p_paths @> finding.path
            and (
                not p_blocks ? kl_internal.without_keys(finding.address)
                or p_plan -> 'objects' -> finding.address = 'null'
                or finding.deposed is not null  -- no configuration wants a deposed object
            )
            and finding.path not in (
                select gone.path
                from unnest(p_gone) as given (id)
                cross join lateral kl_internal.object_of(v_state_id, given.id) as gone
            )
    ), 'adopted');

    update kl_internal.drift as finding
    set plan_problem = p_plan -> 'problems' ->> finding.address
    where finding.open_state = v_state_id and p_paths @> finding.path
        and finding.plan_problem is distinct from p_plan -> 'problems' ->> finding.address;
end;
$$;
