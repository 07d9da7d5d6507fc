-- See functions/inventory/unknown_ages.sql, with which the installer fills both columns.
alter table kl_internal.state_versions add column follows_unknown boolean not null default false;

alter table kl_internal.predecessors
    add column is_found boolean not null default false;  -- counts only with a first_seen_at

-- See functions/inventory/computed_attributes.sql. With this migration, the installer also corrects
-- the stored updates.
create table kl_internal.computed_attributes (
    type    text not null,
    source  text not null,  -- of the provider, under the Terraform registry's name
    block   jsonb not null,
    constraint computed_attributes_pkey primary key (type, source)
);

-- What the last refresh saw in the root module of a state or slice. The columns are those of
-- kl_internal.inventories. See functions/refresh/record_checkout.sql.
create table kl_internal.checkouts (
    state_id     uuid not null,
    slice        text not null,
    modules      jsonb not null,
    providers    jsonb not null,
    recorded_at  timestamptz not null default clock_timestamp(),
    constraint checkouts_pkey primary key (state_id, slice),
    constraint checkouts_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

-- The outputs that any refresh has seen a terraform_remote_state block give.
create table kl_internal.checkout_reads (
    state_id        uuid not null,
    config_address  text not null,
    outputs         text[],  -- null: it may give any
    constraint checkout_reads_pkey primary key (state_id, config_address),
    constraint checkout_reads_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

-- See kl_internal.contents. The installer invalidates the cached rows.
alter table kl_internal.resource_cache add column hidden_attributes jsonb;
alter table kl_internal.change_index add column hidden_attributes jsonb;

-- See functions/masking/secrecy.sql. As an enum, a misspelled level is an error.
create type kl_internal.secrecy_level as enum (
    'identifier', 'neutral', 'possible', 'probable', 'secret', 'password'
);
