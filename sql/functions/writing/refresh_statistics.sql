-- Run ANALYZE if a write has left the planner's statistics far from the truth. Autovacuum would
-- come too late, because the remaining queries of this transaction already need the statistics.
-- p_opened: the number of instances written. p_before, p_after: the state's object counts before
-- and after the write.
create or replace function kl_internal.refresh_statistics(
    p_state_id   uuid,
    p_version_no bigint,
    p_opened     bigint,
    p_before     bigint,
    p_after      bigint
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_rows       constant real := (
        select c.reltuples from pg_class as c where c.oid = 'kl_internal.objects'::regclass
    );
    -- How many states pg_stats lists as the most common values of objects.state_id. This is the
    -- column's statistics target (migration 0029).
    v_listed     constant integer := 25;
    v_plan       json;
    v_is_unknown boolean := false;
begin
    -- Check whether the planner underestimates this state more than 20-fold. If it expects almost
    -- no rows, all indexes that start with state_id seem equally cheap. It may then choose one that
    -- scans the whole state for each lookup of one object.
    if p_after >= 100 and (p_after > p_before or p_opened >= 10) then
        execute 'explain (format json) select from kl_internal.objects as o where o.state_id = '
            || quote_literal(p_state_id)
        into v_plan;
        v_is_unknown := (v_plan #>> '{0,Plan,Plan Rows}')::numeric < p_after / 20;
    end if;
    -- Ignore the underestimate if ANALYZE cannot correct it. That is the case if larger states fill
    -- the list of most common values, and many other states are unlisted. The planner assumes the
    -- average size for an unlisted state, and this state would hardly raise that average.
    if v_is_unknown then
        v_is_unknown := not exists (
            select
            from pg_stats as s
            where (s.schemaname, s.tablename, s.attname) = ('kl_internal', 'objects', 'state_id')
                and cardinality(s.most_common_freqs) = v_listed
                and s.most_common_freqs[v_listed] * v_rows >= p_after
                -- A negative n_distinct is a fraction of the row count, and means many states.
                and s.n_distinct not between 0 and v_listed + 20
        );
    end if;
    -- Analyze if the state is underestimated, or if the write is large relative to the table. Use
    -- skip_locked, because waiting for ANALYZE's table locks could deadlock with another
    -- transaction that runs share_marks. If a table is skipped, a later write tries again.
    if v_is_unknown or p_opened >= greatest(1000, v_rows / 2) then
        analyze (skip_locked) kl_internal.objects (
            state_id, id, opened_no, closed_no, block, dependencies, path, deposed
        );
        analyze (skip_locked) kl_internal.blocks;
        analyze (skip_locked) kl_internal.dependency_sets (state_id, digest);
    end if;
    -- At every 64th version, analyze state_versions if this state alone has over twice the table's
    -- estimated rows. With such an estimate, as in a new database, each lookup of a version may
    -- scan the state's whole history.
    if p_version_no % 64 = 0 and p_version_no > 2 * (
        select c.reltuples from pg_class as c where c.oid = 'kl_internal.state_versions'::regclass
    ) then
        analyze (skip_locked) kl_internal.state_versions (
            state_id, version_no, serial, lineage, run_id, request
        );
    end if;
end;
$$;
