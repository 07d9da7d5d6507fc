-- PostgreSQL has no statistics on attributes, and assumes that each condition on one keeps a row in
-- 200. It soon expects a single row, and then joins by a nested loop. No index can serve a join
-- through a security barrier, so that loop compares each row with every row of the other side.
--
-- So kl.resources, kl.inventory and the typed views put the subquery below around their barrier. It
-- changes no row, but the planner expects at least 1,000, whatever conditions a query has.
-- kl.states has it too, or else a loop over the states could read all objects once for each state.
--
--     select object.*, generate_subscripts('{1}'::integer[], 1)
--     from kl_internal.secured_resources as object
--     where kl_internal.seems_rare(object.state_id)
--
-- 1. The planner moves the query's conditions into the subquery, and expects at least one row to
--    pass them. Leakproof conditions, such as one on state_name, go on through the barrier.
-- 2. generate_subscripts then returns one row for each of those, but is declared to return 1,000.
-- 3. seems_rare cancels that factor, so an estimate of over 1,000 rows stays as it was. An inflated
--    cost would start JIT compilation.
--
-- Our own functions and views read the barrier views, kl_internal.secured_NAME, because they often
-- do want a single row. connect_databases.sql relies on these names.

-- Always true for a state's ID, but the planner expects one row in 1,000, as it does for any point
-- in a box. The condition is not leakproof, so it cannot affect the plan behind a barrier. Inlined.
create or replace function kl_internal.seems_rare(p_state_id uuid)
returns boolean
language sql immutable parallel safe
as $$
    select pg_catalog.point(pg_catalog.num_nulls(p_state_id), 0) <@ box '(0,0),(0,0)';
$$;
