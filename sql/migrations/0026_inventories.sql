-- What kl last saw of the root module of a state or slice. slice: "" also stands for "rest".
-- modules: {ADDRESS: {"source", "version"}}, with null for a call that no run has covered.
-- providers: {SOURCE: VERSION}.
create table kl_internal.inventories (
    state_id     uuid not null,
    slice        text not null,
    repository   text,
    directory    text,
    git_commit   text,
    modules      jsonb not null,
    providers    jsonb not null,
    recorded_at  timestamptz not null default clock_timestamp(),
    constraint inventories_pkey primary key (state_id, slice),
    constraint inventories_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

create index apply_runs_finished_idx on kl_internal.apply_runs (state_id, finished_at);
