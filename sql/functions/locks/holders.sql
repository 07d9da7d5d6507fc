create or replace view kl.holders
with (security_barrier)
as
select
    held.state_id, state.name as state_name, held.holder as lock_id,
    held.slice is not null as is_terraform,
    coalesce(nullif(held.info ->> 'Who', ''), held.principal) as who,
    held.info ->> 'Operation' as operation,
    nullif(held.slice, '') as slice,
    array(
        select scope.address from kl_internal.held_scopes(held.writes, '{}') as scope
    ) as writes,
    array(
        select scope.address from kl_internal.held_scopes('{}', held.reads) as scope
    ) as reads,
    held.waits, held.created_at as since, held.expires_at,
    kl_internal.lock_reason(held.info) as reason, held.author, held.is_scoped,
    (
        select environment.state_prefix
        from kl_internal.named_environments as environment
        where environment.id = state.environment_id
    ) || state.name as short_name
from kl_internal.credited_reservations as held
join kl_internal.visible_states as state on state.id = held.state_id
where held.expires_at is null or held.expires_at > clock_timestamp();

comment on view kl.holders is
'Active and queued locks and reservations: one row for each lock or run.

writes: addresses locked exclusively. reads: addresses locked shared. "*" is everything. waits: the
request was rejected, and keeps its queue position until it expires. A Terraform lock does not
expire. reason: why a user has locked the state with kl lock; null for any other lock.
who: the name in the lock, which for Terraform is the system user. author: the name under which the
history shows the holder''s writes. is_scoped: slice is the temporary slice of a scoped plan or
apply.';
comment on column kl.holders.short_name is 'The name that commands and functions accept.';

-- Each reservation with its author. The order of the names is that of kl_internal.actor.
create or replace view kl_internal.credited_reservations as
select
    held.state_id, held.holder, held.slice, held.info, held.principal, held.writes, held.reads,
    held.waits, held.created_at, held.expires_at,
    coalesce(
        held.person,
        (
            select run.actor
            from kl_internal.apply_runs as run
            where run.state_id = held.state_id and run.slice = held.slice and run.awaits_finish
                and run.lock_id = held.holder
            union all
            select run.actor
            from kl_internal.apply_runs as run
            where run.state_id = held.state_id and run.id = kl_internal.uuid_or_null(held.holder)
            limit 1
        ),
        scope.actor, nullif(held.info ->> 'Who', ''), held.principal
    ) as author,
    scope.name is not null as is_scoped
from kl_internal.reservations as held
left join lateral (
    select slice.name, slice.actor
    from kl_internal.slices as slice
    where slice.state_id = held.state_id and slice.name = held.slice and not slice.permanent
    offset 0  -- forces an index lookup, whatever the row estimates
) as scope on true;

create or replace function kl.holders_of(p_state text, p_addresses text[])
returns table (address text, who text, writes boolean, since timestamptz, expires_at timestamptz)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:view');
begin
    return query
    select
        given.address, held.author, given.range && held.writes, held.created_at, held.expires_at
    from kl_internal.credited_reservations as held
    join lateral (
        select covered.address, range_agg(covered.range) as range
        from kl_internal.covered_ranges(v_state.id, p_addresses) as covered
        group by covered.address
    ) as given on given.range && held.writes or given.range && held.reads
    where held.state_id = v_state.id and not held.waits
        and (held.expires_at is null or held.expires_at > clock_timestamp())
    order by array_position(p_addresses, given.address), held.created_at;
end;
$$;

comment on function kl.holders_of(text, text[]) is
'Show who has reserved the given addresses or anything below them: one row for each address and
holder.

who: the column author of kl.holders. writes: true if the holder may change the address; false if
the holder only prevents changes to it.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: analysts, report.';
