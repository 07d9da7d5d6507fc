alter table kl_internal.provider_schemas add column version text;

-- Schemas decide what is masked and what counts as drift. Those that a limited token supplies
-- therefore apply only to the state that it refreshed. Type '' is the provider's own schema.
create table kl_internal.state_schemas (
    state_id    uuid not null,
    type        text not null,
    source      text not null,
    hash        text not null,
    version     text,
    schema      jsonb not null,
    marks       jsonb not null,
    fetched_at  timestamptz not null default now(),
    constraint state_schemas_pkey primary key (state_id, type, source, hash),
    constraint state_schemas_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
