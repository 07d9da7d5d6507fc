-- An imported state is mirrored while Terraform still uses its source, the old backend. Two things
-- end the mirroring:
--
-- 1. kl migrate switch. It only edits local files, which may never be merged, so the state counts
--    as mirrored again if kl mirror compares it afterwards.
-- 2. A plan or a write in Kilolock, which shows that Terraform uses it. No import undoes that.
--
-- A refresh does not end the mirroring.

create or replace function kl.record_switch(p_state text)
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.record_event(
        (kl_internal.find_state(p_state, 'state:write')).id, 'switch', '{}'
    );
end;
$$;

comment on function kl.record_switch(text) is
'Record that kl migrate switch has pointed a root module at an imported state.

The state then no longer counts as mirrored, unless kl mirror runs again before its first plan.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Whether Terraform is assumed to still use the old backend, by the rules at the top of this file.
create or replace function kl_internal.is_mirrored(p_state_id uuid)
returns boolean
language plpgsql stable security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    if not exists (
        select
        from kl_internal.last_imports as latest
        where latest.state_id = p_state_id and latest.only_refreshed
    ) then
        return false;
    end if;
    return not kl_internal.was_planned(p_state_id) and not exists (
        select
        from kl_internal.events as event
        where event.state_id = p_state_id and event.kind = 'switch'
            and event.occurred_at > all (
                select comparison.compared_at
                from kl_internal.source_comparisons as comparison
                where comparison.state_id = p_state_id and comparison.mirror is not null
            )
    );
end;
$$;

-- Whether a root module has run against a state. Terraform leaves a lock event, and kl leaves a row
-- in kl_internal.inventories. The locks of an import and of kl lock do not count.
create or replace function kl_internal.was_planned(p_state_id uuid)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the planner would expect an early match
as $$
begin
    return exists (
        select from kl_internal.inventories as inventory where inventory.state_id = p_state_id
    ) or exists (
        select
        from kl_internal.events as event
        -- This is the condition of the index events_planned_idx.
        where event.state_id = p_state_id and event.kind = 'lock'
            and event.detail #>> '{lock,ID}' is distinct from kl_internal.import_lock_id()
            and kl_internal.lock_reason((event.detail -> 'lock')::json) is null
    );
end;
$$;

-- Whether kl mirror is expected to compare a state with its source again: the state is still
-- mirrored, and was not left out with -exclude.
create or replace function kl_internal.awaits_mirror(p_state_id uuid)
returns boolean
language plpgsql stable security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
as $$
begin
    return kl_internal.is_mirrored(p_state_id) and not exists (
        select
        from kl_internal.import_findings as finding
        where finding.state_id = p_state_id and finding.cause = 'excluded'
    );
end;
$$;
