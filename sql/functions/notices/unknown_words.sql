-- A condition such as action = 'deleted' matches nothing, because that column has only a few fixed
-- words. Return one warning for each such word in p_reads (pyengine/queries/user_sql/words.py).
create or replace function kl_internal.describe_unknown_words(p_reads jsonb)
returns setof text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    select distinct format(
        'the column %s is never %L; its values are %s',
        fixed.name, word.text, array_to_string(fixed.words, ', ')
    )
    from jsonb_to_recordset(p_reads -> 'words') as word (text text, "column" text, sources text[])
    join kl_internal.fixed_words() as fixed
        on fixed.name = word."column" and fixed.sources && word.sources
    where word.text <> all (fixed.words)
    order by 1;

    -- Nor does provider = 'aws', because these columns hold addresses.
    return query
    select distinct format(
        'the column %s is never %L; its values look like %s', form.name, word.text, form.example
    )
    from jsonb_to_recordset(p_reads -> 'words') as word (text text, "column" text, sources text[])
    join (values
        ('module', '^module\.', 'module.network'),
        ('provider', 'provider(\[|\.)', 'provider["registry.terraform.io/hashicorp/aws"]')
    ) as form (name, pattern, example) on form.name = word."column"
    where word.text <> '' and word.text !~ form.pattern and word.sources && '{
        inventory, inventory_at, inventory_history, resources, resources_at, resource_history,
        planned_resources, planned_changes
    }'
    order by 1;
end;
$$;

-- The columns that have a closed set of words, with the views and functions that have them.
create or replace function kl_internal.fixed_words()
returns table (name text, sources text[], words text[])
language sql immutable parallel safe
as $$
    values
        (
            'action', '{resource_changes}'::text[],
            '{added, found, updated, replaced, moved, removed}'::text[]
        ),
        ('actions', '{planned_changes}', '{no-op, create, read, update, delete, forget}'),
        ('change', '{resource_changes}', '{added, changed, removed}'),
        ('change', '{diff_versions}', '{added, changed, moved, removed, encrypted}'),
        (
            'coverage', '{refresh_coverage}',
            '{covered, never refreshed, failed, superseded, outdated, encrypted}'
        ),
        (
            'drift_kind', '{drift, drift_history, findings}',
            '{changed, deleted, tolerated, computed, normalized, ignored}'
        ),
        ('drift_kind', '{current_resource_drift}', '{changed, deleted}'),
        ('kind', '{check_results}', '{check, resource, output_value, var}'),
        ('kind', '{state_locks}', '{terraform, native}'),
        ('lane', '{apply_runs}', '{native-slice, full-trunk-fallback}'),
        (
            'mode',
            '{inventory, inventory_at, inventory_history, resources, resources_at, resource_history,
                planned_resources}',
            '{managed, data}'
        ),
        (
            'run_status', '{activity, list_activity}',
            '{running, committed, failed, aborted, expired}'
        ),
        (
            'source',
            '{activity, list_activity, resource_changes, state_history, state_versions, states}',
            '{apply, http_backend, import, refresh, move, remove, rollback, edit}'
        ),
        (
            'status', '{apply_runs, failed_applies}',
            '{running, committed, failed, aborted, expired}'
        ),
        ('status', '{check_results}', '{pass, fail, error, unknown}'),
        ('status', '{refresh_runs}', '{running, succeeded, failed, cancelled, superseded}'),
        (
            'tags_status', '{inventory, inventory_at, inventory_history, planned_resources}',
            '{known, untaggable, masked, unknown}'
        );
$$;
