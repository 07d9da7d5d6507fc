create or replace function kl.last_refreshes(p_state text default null)
returns table (
    name          text,
    objects       bigint,
    encrypted     boolean,
    refreshed_at  timestamptz,
    slices        text[]
)
language sql stable
as $$
    select
        state.short_name, state.object_count, state.encrypted,
        (
            select freshness.last_refresh_at
            from kl.freshness as freshness
            where freshness.state_id = state.state_id and not state.encrypted
        ),
        array(
            select distinct run.slice
            from kl.refresh_runs as run
            where run.state_id = state.state_id and run.slice is not null
                and run.to_version_no is not null
            order by run.slice
        )
    from kl.states as state
    where (p_state is null or state.state_id = (select kl.state_id(p_state)))
        and (p_state is null or (select kl.state_id(p_state)) is not null)  -- raises without rows
    order by state.short_name collate "C";
$$;

comment on function kl.last_refreshes(text) is
'Show how recent the results of kl.list_drift are, for one state or for all states.

name: as in kl list. refreshed_at: the last refresh of the whole state. Null: its drift is unknown,
because it was never refreshed or its client encrypts it. slices: those that had a refresh of their
own.
Raises: KL001, KL101, KL102, KL201, KL206.';
