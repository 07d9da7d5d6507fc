-- Before a client commits the refresh of a mirrored state, it checks that the state's source (its
-- old backend) is not locked and still has the revision that this function returns. Terraform still
-- writes to the source, so a colleague's apply that is running or not yet imported would be
-- reported as drift. The client does the check, because only it can reach the source.

create or replace function kl.refresh_source(p_state text, p_run_id uuid)
returns table (origin text, revision text, lock_tables text[], has_endpoint boolean)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.find_state(p_state, 'state:write');
begin
    if v_state.origin is null or not kl_internal.is_mirrored(v_state.id) then
        return;
    end if;
    return query
    select
        v_state.origin, case when latest.version_no <= run.from_no then latest.revision end,
        coalesce(comparison.lock_tables, '{}'), coalesce(comparison.has_endpoint, false)
    from kl_internal.refresh_runs as run
    join kl_internal.last_imports as latest on latest.state_id = run.state_id
    left join kl_internal.source_comparisons as comparison on comparison.state_id = run.state_id
    where run.state_id = v_state.id and run.id = p_run_id;
end;
$$;

comment on function kl.refresh_source(text, uuid) is
'Show the old backend of a mirrored state, and the revision of its file that a refresh has read.

There is no row for a state that is not mirrored. origin: the file''s location. revision: null if a
newer one was imported during the refresh. lock_tables: the values of the import''s option
-dynamodb-table. has_endpoint: whether the import used the option -endpoint.
If the old backend now has another revision, or a lock that is less than a day old, end the refresh
with kl.finish_refresh as "superseded".
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private.';
