-- The list of states polls this function, so it must cost the same beside any number of states.
-- It takes several changes and runs, because they do not commit in the order of their times.
create or replace function kl.latest_writes()
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_count   constant integer := 5;
    v_changes constant text[] := array(
        select concat_ws(' ', change.state_id, change.version_no)
        from kl.list_activity(p_limit => v_count) as change
    );
    -- A run can fail without a write. A page notices the end of a longer run by its lock.
    v_runs    constant text[] := array(
        select concat_ws(' ', run.id, run.status)
        from kl_internal.apply_runs as run
        where run.started_at > now() - interval '1 hour' and exists (
            select
            from kl_internal.permitted_states as state
            where state.id = run.state_id
            offset 0  -- forces an index lookup, whatever the row estimates
        )
        order by run.started_at desc
        limit v_count
    );
    -- The period limits how long a caller can miss what these lists do not show.
    v_period  constant text := extract(epoch from date_bin('10 minutes', now(), 'epoch'));
begin
    return array_to_string(v_period || v_changes || v_runs, ', ');
end;
$$;

comment on function kl.latest_writes() is
'Return a text that changes with each write that the caller may see, and every 10 minutes.

Poll it to know when to repeat a query. Only compare its values, because their form may change. A
deletion, a mirrored version with an old date, or the end of a long run can take until the next of
these periods to show.
Raises: KL101, KL102.
Tags: analysts, report.';
