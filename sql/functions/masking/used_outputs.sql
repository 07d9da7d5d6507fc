-- Record in upstreams.outputs which outputs of its upstreams a state uses. Copies of the secrets in
-- used outputs are masked in that state. No output is ever removed from this list, because old
-- versions still hold the values that an old configuration read. The list applies only to objects
-- that come from a configuration that kl has read (known_objects.sql).
--
-- If a sensitive output is unused, only its copy in the terraform_remote_state data source is
-- masked. Besides the outputs that the configuration refers to, these count as used:
-- - a secret inside a used sensitive output of any state, also in YAML, a URL or base64;
-- - every output, after a write by plain Terraform, by kl apply with Terraform's plan file, or by a
--   full apply without a lock;
-- - the outputs used from a terraform_remote_state that is read only during the apply. kl does not
--   know which state it reads, so these output names count for every upstream.
--
-- The secret of an unused output stays visible if it reaches the reader in one of these ways:
-- - It is compressed, encrypted or encoded twice in another output.
-- - The reader copied it before the output became sensitive, and either ignore_changes keeps the
--   copy, or a colleague applied it after kl planned but before kl recorded the used outputs.
-- - kl was killed just before the apply of an unscoped plan took the lock, and within two minutes
--   the same user wrote the secret with plain Terraform.

-- Add the outputs that a configuration uses, and record which objects or which run they apply to.
-- p_reads lists its terraform_remote_state blocks (see kl.record_state_reads). p_complete says that
-- the configuration is applied and reads nothing else. p_paths has the paths of its slice.
create or replace function kl_internal.record_used_outputs(
    p_state_id uuid,
    p_reads    jsonb,
    p_complete boolean,
    p_paths    kl_internal.paths
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.add_used_outputs(p_state_id, p_reads);
    if not p_complete then
        -- Set has_reads (the used outputs are recorded) on the caller's run that has no lock yet,
        -- because kl records the used outputs before Terraform takes the lock. If several runs
        -- qualify, update none, because the outputs could belong to any of them.
        update kl_internal.apply_runs as run
        set has_reads = true
        where run.state_id = p_state_id and run.id = (
            select (array_agg(starting.id))[1]
            from kl_internal.apply_runs as starting
            where starting.state_id = p_state_id and starting.awaits_finish
                and starting.status = 'running'
                and starting.lock_id is null and not starting.has_reads
                and starting.principal = (kl_internal.caller()).principal
            having count(*) = 1
        );
    elsif p_reads <> '[]' and not (kl_internal.current_version(p_state_id)).encrypted then
        -- The whole configuration is applied, so record that the list of used outputs covers all
        -- current objects of its slice, except deposed ones.
        insert into kl_internal.known_objects (state_id, id)
        select p_state_id, object.id
        from kl_internal.open_objects(p_state_id, p_paths) as object
        where object.deposed is null
        on conflict do nothing;
    end if;
end;
$$;

-- Add the outputs in p_reads (see kl.record_state_reads) to the state's rows in the table
-- upstreams. If a row changes, search the state for upstream secrets again, and mark the copies.
create or replace function kl_internal.add_used_outputs(p_state_id uuid, p_reads jsonb)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.lock_upstreams(p_state_id);
    update kl_internal.upstreams as upstream
    set outputs = array(select unnest(upstream.outputs) union select unnest(used.outputs))
    from (
        select upstream.place, upstream.name, array_remove(array_agg(output.name), null) as outputs
        from kl_internal.upstreams as upstream
        -- If a block's instances are unknown, add its outputs to every upstream, because it may
        -- read any of them.
        join jsonb_to_recordset(p_reads) as block (outputs text[], instances jsonb)
            on coalesce(block.instances, '{}') = '{}'
            or jsonb_path_query_array(block.instances, '$.*') ? (upstream.place || upstream.name)
        -- A block without a list of outputs may use any, which is stored as '*'.
        left join unnest(coalesce(block.outputs, '{*}')) as output (name) on true
        where upstream.state_id = p_state_id
        group by upstream.place, upstream.name
    ) as used
    where (upstream.state_id, upstream.place, upstream.name) = (p_state_id, used.place, used.name)
        -- Skip a row that already lists these outputs, because any update starts a search of the
        -- state's whole history.
        and (upstream.outputs @> used.outputs) is not true;
    if found then
        perform kl_internal.mark_secrets(p_state_id);
    end if;
end;
$$;
