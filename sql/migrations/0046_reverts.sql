-- Evidence for the guard against reverts. See functions/plans/last_runs.sql.
alter table kl_internal.apply_runs
    -- run_objects has all objects that the run's plan changes.
    add column has_objects boolean not null default false,
    -- The run is a CI job without KL_ACTOR, so its actor is only a user and a host.
    add column is_unnamed_job boolean not null default false,
    -- The client's description of its edits. No view shows its hashes of uncommitted files.
    add column source jsonb;

-- An object that the plan of a kl apply changes. It outlives the pruning of that object.
create table kl_internal.run_objects (
    state_id     uuid not null,
    -- A digest, so that no instance key remains after pruning.
    path_digest  uuid not null,
    run_id       uuid not null,
    constraint run_objects_pkey primary key (state_id, path_digest, run_id),
    constraint run_objects_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

-- The paths that plans from a commit without further edits have found unchanged at one version.
create table kl_internal.clean_plans (
    state_id    uuid not null,
    git_commit  text not null,
    version_no  bigint not null,
    unchanged   kl_internal.paths not null,
    planned_at  timestamptz not null default now(),
    constraint clean_plans_pkey primary key (state_id, git_commit, version_no),
    constraint clean_plans_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
