-- Update the planner's statistics for a state that has just been written. Autovacuum would come too
-- late, even for the rest of this transaction.
-- p_before, p_after: the state's object counts.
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
    v_listed     constant integer := 25;  -- the largest states, see migration 0029
    v_plan       json;
    v_is_unknown boolean := false;
begin
    -- For a state that it estimates as almost empty, the planner rates all indexes on state_id
    -- alike. Each lookup of one object may then read the whole state.
    if p_after >= 100 and (p_after > p_before or p_opened >= 10) then
        execute 'explain (format json) select from kl_internal.objects as o where o.state_id = '
            || quote_literal(p_state_id)
        into v_plan;
        v_is_unknown := (v_plan #>> '{0,Plan,Plan Rows}')::numeric < p_after / 20;
    end if;
    -- Analyzing is futile if larger states fill the list of common values, and there are so many
    -- others that this one would hardly raise their average.
    if v_is_unknown then
        v_is_unknown := not exists (
            select
            from pg_stats as s
            where (s.schemaname, s.tablename, s.attname) = ('kl_internal', 'objects', 'state_id')
                and cardinality(s.most_common_freqs) = v_listed
                and s.most_common_freqs[v_listed] * v_rows >= p_after
                and s.n_distinct not between 0 and v_listed + 20  -- negative: a share of all rows
        );
    end if;
    -- Waiting for these locks could deadlock with share_marks. A later write tries again.
    if v_is_unknown or p_opened >= greatest(1000, v_rows / 2) then
        analyze (skip_locked) kl_internal.objects (
            state_id, id, opened_no, closed_no, block, dependencies, path, deposed
        );
        analyze (skip_locked) kl_internal.blocks;
        analyze (skip_locked) kl_internal.dependency_sets (state_id, digest);
    end if;
    -- Likewise, each lookup of a version may read the whole history of a state in a new database.
    if p_version_no % 64 = 0 and p_version_no > 2 * (
        select c.reltuples from pg_class as c where c.oid = 'kl_internal.state_versions'::regclass
    ) then
        analyze (skip_locked) kl_internal.state_versions (
            state_id, version_no, serial, lineage, run_id, request
        );
    end if;
end;
$$;
