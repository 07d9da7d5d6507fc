-- After a refresh in the root module, kl runs Terraform plans to classify the findings. The first
-- plan starts from the live values, which the provider has returned, and the second from the values
-- before the drift. This file selects the objects and those values. sort_findings.sql evaluates the
-- plans. A finding is "adopted" if the configuration now matches the drift.
create or replace function kl.findings_to_plan(p_state text, p_slice text default '')
returns table (
    address text, reading bigint, live jsonb, earlier jsonb, inputs text, stored_digest uuid
)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:write')).id;
begin
    return query
    select
        object.address, object.reading,
        case when object.needs_first_plan then
            kl_internal.plan_start(object.findings, object.shared, p_is_live => true)
        end,
        kl_internal.plan_start(object.findings, object.shared, p_is_live => false), (
            select min(finding.plan_inputs)
            from unnest(object.findings) as finding
            having count(distinct finding.plan_inputs) = 1 and bool_and(
                finding.plan_inputs is not null
                -- Return null as "inputs", so that the client plans again, if an apply has run
                -- since an adopted finding was detected. The finding can now end, but only a new
                -- plan ends it.
                and not (finding.plan_verdict = 'adopted' and finding.id = any (object.applied))
            )
        ),
        kl_internal.digest_without_noise(v_state_id, (object.findings[1]).path)
    from kl_internal.objects_to_plan(v_state_id, p_slice) as object;
end;
$$;

comment on function kl.findings_to_plan(text, text) is
'List the objects whose findings a plan can classify, and the values to plan them from.

Call it after a refresh in the root module, and pass the plans to kl.sort_findings. reading: an ID
to pass back, so that stale plans are skipped. live: the drifted arguments as their provider
returned them, or null if no plan from those is needed. earlier: their values before the drift.
inputs: the digest of the last plan''s inputs. Plan again if your digest differs, or if this one is
null. stored_digest: the part of your digest that stands for the stored object.
Nothing is masked, so this needs the permission to write.
Raises: KL001, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- The digest of a stored object, without the attributes whose changes are only computed. Those get
-- their own verdict (computed_verdicts.sql), and some change at every read, such as an ETag.
create or replace function kl_internal.digest_without_noise(p_state_id uuid, p_path text)
returns uuid
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.text_digest((attributes - array(
        select finding.argument
        from kl_internal.watched_findings(p_state_id, p_path) as finding
        group by finding.argument
        having bool_and(finding.kind = 'computed')
    ))::text)
    from kl_internal.open_object(p_state_id, p_path) as stored
    cross join kl_internal.real_attributes(p_state_id, stored.id) as attributes;
$$;

-- The open findings that a plan can classify, grouped by object.
-- reading: the highest row ID of kl_internal.objects that the findings refer to. kl.sort_findings
-- skips a plan if this ID has changed in the meantime.
-- shared: the type's arguments that other resources can manage (kl_internal.shared_arguments_of).
-- applied: the IDs of the findings that an apply has left in place, or that predate the last apply.
-- needs_first_plan: some finding is about neither a deletion nor a shared argument.
create or replace function kl_internal.objects_to_plan(p_state_id uuid, p_slice text)
returns table (
    address          text,
    reading          bigint,
    shared           jsonb,
    findings         kl_internal.drift[],
    applied          bigint[],
    needs_first_plan boolean
)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with objects as materialized (
        select
            finding.address, array_agg(finding) as findings,
            kl_internal.shared_arguments_of(
                kl_internal.type_of(p_state_id, min(finding.before_id))
            ) as shared,
            kl_internal.arguments_set_for(p_state_id, finding.address) as names
        from kl_internal.drift as finding
        where finding.open_state = p_state_id and finding.deposed is null
            and (
                finding.kind in ('changed', 'tolerated', 'deleted')
                or finding.kind = 'computed' and kl_internal.awaits_verdict(finding)
            )
            and (select kl_internal.configured_paths(p_state_id, p_slice)) @> finding.path
        group by finding.address
    )
    select
        object.address, max(coalesce(finding.after_id, finding.before_id)), object.shared,
        array_agg(finding order by finding.id),
        coalesce(array_agg(finding.id) filter (where judged.is_applied), '{}'),
        bool_or(judged.is_sorted)
    from objects as object
    cross join unnest(object.findings) as finding
    cross join lateral (
        select
            finding.kind <> 'deleted' and (object.shared ? finding.argument) is not true,
            finding.left_no is not null
                or finding.found_at < (select kl_internal.last_apply_at(p_state_id))
    ) as judged (is_sorted, is_applied)
    -- Always plan the finding of an ordinary argument (is_sorted). For a deletion or a shared
    -- argument, a plan can only show adoption, so plan it only after an apply, and only if the
    -- resource block's arguments are known. In addition:
    -- - A deleted object needs an instance key, or a block with count or for_each, because only
    --   then can the block have dropped the instance.
    -- - A shared argument must be set by the block.
    where judged.is_sorted or judged.is_applied and object.names is not null and case
        when finding.kind = 'computed' then false
        when finding.kind = 'deleted'
            then strpos(finding.address, '[') > 0 or object.names && '{count,for_each}'
        else not kl_internal.is_unset(object.names, finding.argument, object.shared)
    end
    group by object.address, object.shared
    order by object.address collate "C";
$$;

-- The values from which a plan starts, for the arguments that have findings: the live values if
-- p_is_live, or else the values before all the drift.
create or replace function kl_internal.plan_start(
    p_findings kl_internal.drift[],
    p_shared   jsonb,
    p_is_live  boolean
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_object_agg(name, case
        -- Start the second plan of a shared collection from [], so that the plan has exactly the
        -- elements that the block sets.
        when not p_is_live and p_shared -> name ? 'key' then '[]'
        when not p_is_live and p_shared ? name and drifted.is_added then 'null'
        else object.attributes -> name
    end), '{}')
    from (
        select finding.state_id, finding.argument, bool_or(finding.is_added) as is_added, case
            when p_is_live then max(finding.after_id)
            else (array_agg(finding.before_id order by finding.id))[1]
        end as id
        from unnest(p_findings) as finding
        where finding.kind <> 'deleted'
        group by finding.state_id, finding.argument
    ) as drifted
    cross join kl_internal.real_attributes(drifted.state_id, drifted.id) as object (attributes)
    cross join unnest(array[
        drifted.argument, kl_internal.effective_name(object.attributes, drifted.argument)
    ]) as name;
$$;

-- When a state's last apply began. An apply without changes writes no version, so this looks for
-- Terraform's lock in kl_internal.events. It also reads kl_internal.apply_runs, because kl apply
-- does not start Terraform if there are no changes, and so leaves no lock event.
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
            order by event.occurred_at desc  -- for max(), the planner may read all of them
            limit 1
        ),
        (
            select max(run.started_at)
            from kl_internal.apply_runs as run
            where run.state_id = p_state_id and run.status = 'committed'
        )
    );
$$;
