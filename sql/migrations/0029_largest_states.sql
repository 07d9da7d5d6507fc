-- Let the planner's statistics list only the 25 largest states.
--
-- The planner spreads the rows that the list does not account for over all other states. While the
-- default list of 100 had room for every state, no rows were left, so each new state seemed empty
-- and needed an ANALYZE. Now it is expected to have the average size of the unlisted states.
--
-- Without any statistics on state_id, a large state would be underestimated 200-fold, and joins
-- within it would become quadratic.
alter table kl_internal.objects alter column state_id set statistics 25;
alter table kl_internal.blocks alter column state_id set statistics 25;
alter table kl_internal.dependency_sets alter column state_id set statistics 25;
