create or replace view kl.events
with (security_barrier)
as
select
    e.id as event_id, e.occurred_at, s.id as state_id, s.name as state_name, e.kind, e.actor,
    e.principal, e.detail,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = s.environment_id
    ) || s.name as short_name
from kl_internal.events as e
cross join kl_internal.readable_places() as r
left join kl_internal.states as s on s.id = e.state_id
where coalesce(kl_internal.ended_name(s.name), '') ^@ any (r.prefixes)
    or (s.environment_id || kl_internal.ended_name(s.name)) ^@ any (r.placed_prefixes);

comment on view kl.events is
'The audit trail: locks, forced writes, deletions, tags, tokens, revealed secrets, and more.

One row for each action other than saving a version. Versions are in kl.state_versions.
state_id is null for events that belong to no state.';
comment on column kl.events.short_name is 'The name that commands and functions accept.';
