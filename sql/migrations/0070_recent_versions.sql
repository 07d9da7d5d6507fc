-- The versions of a period, including the refreshes that found nothing.
create index state_versions_created_idx on kl_internal.state_versions (created_at);

-- Beside many deleted states, the planner expects one current object in each state. It would then
-- choose this small index to look up a path, and read the whole state each time.
drop index kl_internal.objects_dependencies_idx;
create index objects_dependencies_idx on kl_internal.objects (state_id, dependencies)
    where closed_no is null and dependencies is not null;
