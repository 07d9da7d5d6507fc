create or replace view kl.check_results
with (security_barrier)
as
select
    s.id as state_id, s.name as state_name, c.kind, c.address, c.config_address, c.status,
    nullif(c.status, 'unknown') in ('fail', 'error') as failing
from kl_internal.visible_states as s
join kl_internal.state_versions as v on v.state_id = s.id and v.version_no = s.version_no
cross join lateral (
    select r.rest
    from kl_internal.state_versions as r
    where r.state_id = v.state_id and r.version_no = v.rest_no
    offset 0  -- keeps the planner from listing the results of every version before the join
) as r
cross join lateral kl_internal.list_check_results(r.rest) as c
where not v.encrypted;

comment on view kl.check_results is
'The result of each check block, and of the conditions of each resource, output and variable, as
Terraform last stored it.

kind: check, resource, output_value or var. status: pass, fail, error or unknown. failing: the
status is fail or error; null if it is unknown. Failure messages are left out, because they can
contain secrets. A check block that has passed becomes unknown if a scoped apply changes the state
without evaluating it. So do the conditions of a resource, and of a module''s variables and outputs,
if a scoped apply writes only a part of that resource or module; if any of them fails, only the
failures are listed. A failure stays until the block is evaluated again.';

-- List the check results in a version's top-level fields (p_rest): one row for each instance of a
-- checked block, or one for the block if it has no instances.
create or replace function kl_internal.list_check_results(p_rest json)
returns table (kind text, address text, config_address text, status text)
language sql immutable rows 5
security definer  -- views call it for analysts
set search_path = pg_catalog, pg_temp
as $$
    select
        c.result ->> 'object_kind',
        coalesce(o.result ->> 'object_addr', c.result ->> 'config_addr'),
        c.result ->> 'config_addr', coalesce(o.result ->> 'status', c.result ->> 'status')
    from jsonb_path_query(kl_internal.whole_jsonb(p_rest), '$.check_results[*]') as c (result)
    left join lateral jsonb_path_query(c.result, '$.objects[*]') as o (result) on true
    where jsonb_typeof(c.result) = 'object';
$$;

-- A state document has one list check_results for the whole state, but a slice sees only the
-- results of its own addresses. The next two functions filter the list for a read and merge it
-- after a write. p_rest has the document's top-level fields, including that list.

-- Return only the check results whose addresses are in p_paths, as {"check_results": [...]}.
create or replace function kl_internal.keep_check_results(p_rest json, p_paths kl_internal.paths)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return '{"check_results":' || coalesce((
        select '[' || string_agg(c.result::text, ',' order by c.no) || ']'
        from json_array_elements(case json_typeof(p_rest -> 'check_results')
            when 'array' then p_rest -> 'check_results'
        end) with ordinality as c (result, no)
        where p_paths @> kl_internal.config_path(coalesce(c.result ->> 'config_addr', ''))
    ), 'null') || '}';
exception
    when untranslatable_character or invalid_text_representation then
        return '{}';  -- PostgreSQL cannot parse JSON that contains a NUL, so return no results
end;
$$;

-- Return p_rest with its check results at p_paths replaced by those in p_new, the top-level fields
-- that a client has sent. If p_paths is null, replace only the results for the addresses that have
-- a result in p_new.
create or replace function kl_internal.merge_check_results(
    p_rest  json,
    p_new   json,
    p_paths kl_internal.paths default null
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_paths is null then
        p_paths := kl_internal.exact_paths(array(
            select kl_internal.config_path(c.result ->> 'config_addr')
            from json_array_elements(case json_typeof(p_new -> 'check_results')
                when 'array' then p_new -> 'check_results'
            end) as c (result)
        ));
    end if;
    if p_paths = '{}' then
        return p_rest;
    end if;
    -- Sort the fields and the results as pyengine/statefile does, so that equal results are equal
    -- strings.
    return (
        select '{' || string_agg(
            to_json(m.key) || ':' || m.value, ',' order by m.key collate "C"
        ) || '}'
        from (
            select r.key, r.value::text
            from json_each(p_rest) as r
            where r.key <> 'check_results'
            union all
            select 'check_results', coalesce(
                '[' || string_agg(
                    c.result::text, ',' order by c.result ->> 'config_addr' collate "C"
                ) || ']',
                'null'
            )
            from (
                select json_array_elements(k.kept -> 'check_results')
                from (
                    values
                        (kl_internal.keep_check_results(p_rest, '{(,)}' - p_paths)),
                        (kl_internal.keep_check_results(p_new, p_paths))
                ) as k (kept)
                where json_typeof(k.kept -> 'check_results') = 'array'
            ) as c (result)
        ) as m (key, value)
    );
exception
    when untranslatable_character or invalid_text_representation then
        return p_rest;  -- PostgreSQL cannot parse JSON that contains a NUL, so keep the old results
end;
$$;

-- Return the new results, as {"check_results": [...]}, for the conditions of the blocks that a
-- scoped apply writes in part. A variable or an output counts as a part of its outermost module.
-- Neither the stored results (p_old) nor the run's (p_new) have all instances of such a block. So
-- it becomes "unknown", or lists only its failures, without their messages: those that the run
-- reports, and the stored ones outside p_writes.
create or replace function kl_internal.partial_check_results(
    p_old      json,
    p_new      json,
    p_state_id uuid,
    p_writes   kl_internal.paths
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        with results as materialized (
            select
                result.kind, result.config_address, result.address, result.status,
                result.status in ('fail', 'error')
                    and (side.is_new or not p_writes @> kl_internal.address_path(result.address))
                    as is_failing
            from (values (p_old, false), (p_new, true)) as side (rest, is_new)
            cross join lateral kl_internal.list_check_results(side.rest) as result
            where result.kind <> 'check'
        ),
        instances as (
            select
                results.kind, results.config_address, results.address,
                min(results.status) filter (where results.is_failing) as failure
            from results
            group by 1, 2, 3
        ),
        blocks as materialized (
            select
                case instances.kind
                    when 'resource' then instances.config_address
                    else kl_internal.first_modules(instances.config_address, 1)
                end as container,
                format(
                    '{"object_kind":%s,"config_addr":%s,"status":"%s","objects":%s}',
                    to_json(instances.kind), to_json(instances.config_address),
                    coalesce(min(instances.failure), 'unknown'),
                    coalesce('[' || string_agg(
                        format(
                            '{"object_addr":%s,"status":"%s"}',
                            to_json(instances.address), instances.failure
                        ),
                        ',' order by instances.address collate "C"
                    ) filter (where instances.failure is not null) || ']', 'null')
                ) as result
            from instances
            group by instances.kind, instances.config_address
        ),
        containers as materialized (
            select
                kl_internal.instance_paths(p_state_id, array[blocks.container]) as paths,
                string_agg(blocks.result, ',') as results
            from blocks
            where blocks.container is not null
            group by blocks.container
        )
        select '{"check_results":[' || coalesce(string_agg(containers.results, ','), '') || ']}'
        from containers
        where p_writes && containers.paths and not p_writes @> containers.paths
    )::json;
end;
$$;

-- Return p_rest after a write through the temporary slice of a scoped apply, which has evaluated
-- only the check blocks at p_evaluated. Any other block of its root module may fail by now, so a
-- result "pass" becomes "unknown", in the form that Terraform writes after an apply with -target.
-- The next unscoped apply then finds another result, and so saves it even if its plan is empty.
create or replace function kl_internal.expire_check_results(
    p_rest      json,
    p_state_id  uuid,
    p_run_id    text,
    p_evaluated kl_internal.paths
)
returns json
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_passed constant text[] := array(
        select result.config_address
        from kl_internal.list_check_results(p_rest) as result
        where result.kind = 'check'
            and not p_evaluated @> kl_internal.config_path(result.config_address)
        group by result.config_address
        having every(result.status = 'pass')
    );
    v_root   kl_internal.paths;
begin
    if v_passed = '{}' then
        return p_rest;
    end if;
    -- The checks of another permanent slice belong to another configuration.
    v_root := (kl_internal.find_slice(p_state_id, coalesce((
        select slice.name
        from kl_internal.apply_runs as run
        join kl_internal.slices as slice
            on slice.state_id = run.state_id and slice.name = run.root_slice
        where run.state_id = p_state_id and run.id = kl_internal.uuid_or_null(p_run_id)
    ), ''))).writes;
    return kl_internal.merge_check_results(p_rest, (
        select '{"check_results":[' || coalesce(string_agg(format(
            '{"object_kind":"check","config_addr":%s,"status":"unknown","objects":null}',
            to_json(passed.address)
        ), ','), '') || ']}'
        from unnest(v_passed) as passed (address)
        where v_root @> kl_internal.config_path(passed.address)
    )::json);
end;
$$;
