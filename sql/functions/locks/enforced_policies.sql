-- The rule: in an environment with an enforced policy, only an admitted run of kl apply gets the
-- lock of an apply.
--
-- 1. kl checks its plan, begins a run, and reports the result to kl.admit_apply.
-- 2. kl takes the lock under the ID of that run, and the server passes it on to the run's Terraform
--    (pass_lock.sql). Any other request for an apply's lock is refused. Terraform locks before it
--    plans, so nothing has changed by then.
-- 3. A state that arrives in another way is stored, because the cloud may have changed already. An
--    event records that it has bypassed the policies.
--
-- A refusal is an event, too, also if kl has stopped its own run (plans/record_apply_result.sql).
--
-- The server believes kl's report, and the Operation in Terraform's lock. So the rule stops
-- accidents, and not a client that lies.

create or replace function kl.admit_apply(
    p_state    text,
    p_apply_id uuid,
    p_passed   text[],
    p_ignored  text[],
    p_slice    text default ''
)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state      constant kl_internal.states := kl_internal.lock_state_row(
        p_state, p_create => true, p_slice => p_slice
    );
    v_enforced   constant text[] := kl_internal.enforced_policies(v_state.environment_id);
    v_overridden constant text[] := array(
        select unnest(v_enforced) intersect select unnest(p_ignored) order by 1
    );
    v_unchecked  constant text[] := array(
        select unnest(v_enforced) except select unnest(p_passed || p_ignored) order by 1
    );
    v_actor      text;
begin
    if v_unchecked <> '{}' then
        raise exception using
            errcode = 'KL102', detail = json_build_object('policies', v_unchecked),
            message = format(
                '%s could not check this plan; to apply it, add -ignore-policy, which needs the'
                    ' permission policy:override',
                kl_internal.name_enforced(v_unchecked)
            );
    end if;
    if v_overridden <> '{}' and not kl_internal.may(
        'policy:override', v_state.environment_id, v_state.name, p_slice
    ) then
        raise exception using
            errcode = 'KL102', detail = json_build_object('policies', v_overridden),
            message = format(
                'overriding %s needs the permission policy:override, which %s does not have',
                kl_internal.name_enforced(v_overridden), kl_internal.caller_name()
            );
    end if;

    update kl_internal.apply_runs as run
    set admitted_by = v_enforced
    where run.state_id = v_state.id and run.id = p_apply_id and run.slice = p_slice
        and run.awaits_finish and run.principal = (kl_internal.caller()).principal
    returning run.actor into v_actor;
    if found and v_overridden <> '{}' then
        perform kl_internal.record_policy_event(
            v_state.id, 'override_policy', v_actor,
            jsonb_build_object('policies', v_overridden, 'apply_id', p_apply_id)
        );
    end if;
end;
$$;

comment on function kl.admit_apply(text, uuid, text[], text[], text) is
'Let a run of kl apply take its lock in an environment with enforced policies.

p_passed: the policies that its plan has passed. p_ignored: those in -ignore-policy. Each enforced
policy must be in one of them. Ignoring one needs policy:override, and is an event.
p_slice: as for kl.begin_scoped_apply.
Locks: state row. Raises: KL001, KL101, KL102, KL206, KL310.
Tags: private, repeatable.';

-- Return why the enforced policies refuse the apply's lock p_info, or null if they allow it.
-- The caller holds the row lock of the state.
create or replace function kl_internal.policy_refusal(
    p_state kl_internal.states,
    p_slice text,
    p_info  json
)
returns text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_enforced constant text[] := kl_internal.enforced_policies(p_state.environment_id);
    v_id       constant text := p_info ->> 'ID';
begin
    if v_enforced = '{}' or kl_internal.is_admitted(p_state.id, v_id, v_enforced) then
        return null;
    end if;

    -- With -lock-timeout, a refused Terraform keeps trying under the same ID.
    if not exists (
        select
        from kl_internal.events as event
        where event.state_id = p_state.id and event.kind = 'refuse_apply'
            and md5(event.detail #>> '{lock,ID}') = md5(v_id)
    ) then
        perform kl_internal.record_policy_event(
            p_state.id, 'refuse_apply',
            coalesce(nullif(current_setting('kl.actor', true), ''), p_info ->> 'Who'),
            jsonb_build_object('policies', v_enforced, 'lock', p_info, 'slice', p_slice)
        );
    end if;
    return format(
        '%s must check every apply, and this one is unchecked; run: kl apply (with the same'
            ' options; to destroy, add -destroy)',
        kl_internal.name_enforced(v_enforced)
    );
end;
$$;

-- Record an event if a new version may have objects that the enforced policies have not checked.
create or replace function kl_internal.record_bypass(p_version kl_internal.state_versions)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_enforced text[];
begin
    -- Refreshes and repairs by kl.
    if p_version.source = any ('{refresh,move,remove,rollback,edit}') then
        return;
    end if;
    -- A state that moves in, or a mirror. Any later kl state push can have the result of an apply,
    -- such as one during an outage.
    if p_version.source = 'import'
        and (p_version.version_no = 1 or p_version.operation = 'migrate')
    then
        return;
    end if;
    -- The server has granted an apply's lock under the rule. The other commands of Terraform change
    -- nothing in the cloud, and add no object.
    if p_version.operation = any (array[
        'OperationTypeApply', 'OperationTypeRefresh', 'state-mv', 'state-rm', 'taint', 'untaint',
        'state-replace-provider'
    ]) then
        return;
    end if;

    select kl_internal.enforced_policies(state.environment_id) into v_enforced
    from kl_internal.states as state
    where state.id = p_version.state_id;
    if v_enforced <> '{}'
        and not kl_internal.is_admitted(p_version.state_id, p_version.run_id, v_enforced)
    then
        perform kl_internal.record_policy_event(
            p_version.state_id, 'bypass_policy', p_version.actor,
            jsonb_build_object(
                'policies', v_enforced, 'version_no', p_version.version_no,
                'operation', p_version.operation
            )
        );
    end if;
end;
$$;

-- Record a refusal if the plan of the caller's run has not passed an enforced one of p_policies.
create or replace function kl_internal.record_stopped_run(
    p_state    kl_internal.states,
    p_run      kl_internal.apply_runs,
    p_policies text[]
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_enforced constant text[] := array(
        select unnest(kl_internal.enforced_policies(p_state.environment_id))
        intersect
        select unnest(p_policies)
        order by 1
    );
begin
    if v_enforced <> '{}' and not exists (
        select
        from kl_internal.events as event
        where event.state_id = p_state.id and event.kind = 'refuse_apply'
            and event.detail ->> 'apply_id' = p_run.id::text
    ) then
        perform kl_internal.record_policy_event(
            p_state.id, 'refuse_apply', p_run.actor,
            jsonb_build_object('policies', v_enforced, 'apply_id', p_run.id)
        );
    end if;
end;
$$;

-- Record an event under the names that a version of the same apply has. p_actor is the name that
-- the client gave for the apply. An event does not keep the caller's identity, so its detail gets
-- the author.
create or replace function kl_internal.record_policy_event(
    p_state_id uuid,
    p_kind     text,
    p_actor    text,
    p_detail   jsonb
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_author text;
begin
    perform set_config('kl.actor', p_actor, true);
    v_author := kl_internal.author_name(
        p_imported => false, p_identity => (kl_internal.caller()).identity,
        p_actor => kl_internal.actor()
    );
    perform kl_internal.record_event(
        p_state_id, p_kind, to_json(p_detail || jsonb_build_object('author', v_author))
    );
end;
$$;

-- Whether p_run_id is an unfinished run that all of p_enforced have admitted.
create or replace function kl_internal.is_admitted(
    p_state_id uuid,
    p_run_id   text,
    p_enforced text[]
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from kl_internal.apply_runs as run
        where run.state_id = p_state_id and run.id = kl_internal.uuid_or_null(p_run_id)
            and run.awaits_finish and run.admitted_by @> p_enforced
    );
$$;

-- The names of an environment's enforced policies. Only the main database stores policies, so it
-- sends these names along with each request to another database (kl.placed_databases).
create or replace function kl_internal.enforced_policies(p_environment_id uuid)
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_sent constant jsonb := nullif(current_setting('kl.enforced_policies', true), '');
begin
    return array(
        select policy.name
        from kl_internal.policies as policy
        where policy.environment_id = p_environment_id and policy.is_enforced
        union
        select jsonb_array_elements_text(v_sent -> p_environment_id::text)
        order by 1
    );
end;
$$;

-- For a message, such as "the enforced policies names, tags".
create or replace function kl_internal.name_enforced(p_names text[])
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select case cardinality(p_names)
        when 1 then 'the enforced policy '
        else 'the enforced policies '
    end || array_to_string(p_names, ', ');
$$;
