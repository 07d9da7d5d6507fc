-- Keep the planner's statistics fit for a state that has just been written. Autovacuum would come
-- too late, even for the rest of this transaction.
-- p_before, p_after: the state's object counts.
create or replace function kl_internal.refresh_statistics(
    p_state_id uuid,
    p_opened   bigint,
    p_before   bigint,
    p_after    bigint
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '2s'  -- autovacuum gives way after deadlock_timeout, by default 1s
as $$
declare
    v_plan       json;
    v_is_unknown boolean := false;
begin
    -- For a state that it takes for empty, the planner rates all indexes on state_id alike. Each
    -- lookup of one object may then read the whole state.
    if p_after >= 100 and (p_after > p_before or p_opened >= 10) then
        execute 'explain (format json) select from kl_internal.objects as o where o.state_id = '
            || quote_literal(p_state_id)
        into v_plan;
        v_is_unknown := (v_plan #>> '{0,Plan,Plan Rows}')::numeric < 5;
    end if;
    if v_is_unknown then
        begin
            lock table kl_internal.objects, kl_internal.blocks, kl_internal.dependency_sets
                in share update exclusive mode;
        exception when lock_not_available or deadlock_detected then
            null;  -- a later write tries again
        end;
    end if;
    if v_is_unknown or p_after - p_before >= 1000 or p_opened >= greatest(1000, 0.1 * (
        select c.reltuples from pg_class as c where c.oid = 'kl_internal.objects'::regclass
    )) then
        analyze (skip_locked) kl_internal.objects (
            state_id, id, opened_no, closed_no, block, dependencies, path, deposed
        );
        analyze (skip_locked) kl_internal.blocks;
        analyze (skip_locked) kl_internal.dependency_sets (state_id, digest);
    end if;
exception when lock_not_available then  -- skip_locked does not cover the locks on indexes
    null;
end;
$$;
