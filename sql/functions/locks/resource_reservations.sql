create or replace view kl.resource_reservations
with (security_barrier)
as
select
    held.state_id, state.name as state_name,
    kl_internal.holding_run(held.state_id, held.holder, held.slice) as apply_id,
    scope.address as address_glob, scope.mode, held.info ->> 'Who' as holder, held.principal,
    held.created_at as acquired_at, held.expires_at, false as widened
from kl_internal.reservations as held
join kl_internal.visible_states as state on state.id = held.state_id
cross join lateral kl_internal.held_scopes(held.writes, held.reads) as scope
where not held.waits and (held.expires_at is null or held.expires_at > clock_timestamp());

comment on view kl.resource_reservations is
'One row for each address that is currently reserved, for reading or for writing.

A Terraform lock has no expires_at, and an apply_id only if it belongs to a kl apply. widened is
always false.';

create or replace view kl.state_locks
with (security_barrier)
as
select
    held.state_id, state.name as state_name,
    case when held.slice is null then 'native' else 'terraform' end as kind,
    held.holder as lock_id, held.info ->> 'Operation' as operation, held.info ->> 'Who' as who,
    held.principal,
    kl_internal.holding_run(held.state_id, held.holder, held.slice) as apply_id,
    nullif(held.slice, '') as slice,
    array(
        select scope.address from kl_internal.held_scopes(held.writes, '{}') as scope
    ) as addresses,
    held.created_at as acquired_at, now() - held.created_at as age,
    kl_internal.lock_reason(held.info) as reason, held.author
from kl_internal.credited_reservations as held
join kl_internal.visible_states as state on state.id = held.state_id
where not held.waits and (held.slice is not null or held.writes <> '{}')
    and (held.expires_at is null or held.expires_at > clock_timestamp());

comment on view kl.state_locks is
'Every lock that keeps Terraform from writing a state, and who holds it.

kind: "terraform", or "native" for a run that has a write reservation from kl.acquire_reservations
or kl.acquire_native_lock. addresses: the addresses reserved for writing; "*" is everything.
kl.holders also shows those reserved for reading. who, author: as in kl.holders.
A Terraform lock lasts until it is released, so a high age suggests that it was forgotten, unless
it has a reason. Only the locks of kl lock have one.';

-- Convert the path ranges of a reservation back to addresses, for display. A range without a lower
-- bound shows as "*": it is the whole state, or the first range of the slice "rest". The filter
-- omits the later ranges of "rest", which start at path_end(). It also omits the read ranges that
-- shared_paths added to the request, such as module.m.x.y for module.m["a"].x.y.
create or replace function kl_internal.held_scopes(
    p_writes kl_internal.paths,
    p_reads  kl_internal.paths
)
returns table (address text, mode text)
language sql immutable
security definer  -- a view calls functions with the privileges of the analyst who queries it
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(kl_internal.path_address(lower(scope.range)), '*'), scope.mode
    from (
        select 'write', unnest(p_writes)
        union all
        select 'read', unnest(p_reads)
    ) as scope (mode, range)
    where lower(scope.range) is null or right(lower(scope.range), 1) not in (
        kl_internal.path_bracket(), kl_internal.path_dot(), kl_internal.path_end()
    );
$$;
