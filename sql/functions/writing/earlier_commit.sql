-- The rule: a client that has lost a response can repeat its commit, and nothing is written twice.
-- A retry is recognized by the digest of the request, which each committed version stores.
--
-- Example: a run commits size = 1 twice, which gives one version. If it commits the sizes 1, 2 and
-- 1, the last request does not count as a retry, and gives a third version.

-- If this request is a retry, discard its payload (clear_stage) and return the original response.
-- Returns null if the request is new, or if a later commit of the run may have overwritten anything
-- that the request wrote.
-- p_request: the request's digest. p_mode: 'delta' (some instances) or 'snapshot' (a whole state).
-- p_addresses: the instances and outputs that a delta deletes.
-- p_rest: the delta's other document fields, such as check_results.
create or replace function kl_internal.earlier_commit(
    p_run       kl_internal.apply_runs,
    p_request   uuid,
    p_mode      text,
    p_addresses text[] default '{}',
    p_rest      json default null
)
returns json
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_version kl_internal.state_versions%rowtype;
    v_paths   kl_internal.paths;
    v_checks  boolean;
begin
    select version.* into v_version
    from kl_internal.state_versions as version
    where version.state_id = p_run.state_id and version.run_id = p_run.id::text
        and version.request = p_request
    -- "+ 0" keeps the planner from using an index on version_no instead of the index on request.
    order by version.version_no + 0 desc
    limit 1;
    if not found then
        return null;
    end if;

    v_paths := kl_internal.paths_below(p_addresses || array(
        select staged.address
        from kl_internal.staged_objects as staged
        where staged.xact = pg_current_xact_id()
    ));
    v_checks := kl_internal.projected(p_rest) #> '{check_results,0}' is not null;
    -- Treat the request as new if a later commit of the run has changed the same objects, or may
    -- have replaced the request's check results (rest_no is the version that last changed the
    -- fields of p_rest). Any later commit counts if the request is a snapshot, or if either version
    -- was pruned from the history.
    if exists (
        select
        from kl_internal.state_versions as version
        where version.state_id = p_run.state_id and version.run_id = p_run.id::text
            and version.version_no > v_version.version_no
            and (
                p_mode = 'snapshot' or version.pruned or v_version.pruned
                or (v_checks and version.rest_no = version.version_no)
                or exists (
                    select
                    from kl_internal.touched_objects(version.state_id, array[version.version_no])
                        as object
                    where v_paths @> object.path
                )
            )
    ) then
        return null;
    end if;
    perform kl_internal.clear_stage();
    return kl_internal.describe_commit(v_version, p_mode);
end;
$$;

create or replace function kl_internal.describe_commit(
    p_version kl_internal.state_versions,
    p_mode    text
)
returns json
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select json_build_object(
        'ok', true, 'committed_serial', p_version.serial, 'new_version_id', p_version.id,
        'commit_mode', p_mode
    );
$$;
