-- Which states a scheduled job covers, and which failures it has announced.

-- dry_run: the run says nothing about its state's coverage. is_announced: the run failed, and a
-- webhook was told. A run is superseded if the source of its mirrored state was ahead of it.
alter table kl_internal.refresh_runs
    add column dry_run boolean not null default false,
    add column is_announced boolean not null default false,
    drop constraint refresh_runs_status_check,
    add constraint refresh_runs_status_check check (
        status in ('running', 'succeeded', 'failed', 'cancelled', 'superseded')
    );

-- lock_tables, has_endpoint: the import's -dynamodb-table, and whether it had -endpoint. A refresh
-- needs them to check the source. is_failure_announced: the mirror fails, and a webhook was told.
alter table kl_internal.source_comparisons
    add column lock_tables text[] not null default '{}',
    add column has_endpoint boolean not null default false,
    add column is_failure_announced boolean not null default false;
