-- kl.inventory_at warns of the states that began after a moment, or whose version of that moment is
-- pruned. These indexes find them without a visit to every state.
drop index kl_internal.state_versions_first_idx;
create index state_versions_first_idx on kl_internal.state_versions (created_at)
    where version_no = 1;
create index states_pruned_idx on kl_internal.states (id) where pruned_versions <> '{}';
