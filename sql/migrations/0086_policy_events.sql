-- See functions/history/list_policy_events.sql.
create index events_policy_idx on kl_internal.events (occurred_at)
    where kind in ('refuse_apply', 'override_policy');
