-- The last attempt to list one type in one account and region.
create table kl_internal.listings (
    environment_id  uuid not null,
    account         text not null,
    -- "global" for a type that has no region
    region          text not null,
    type            text not null,
    -- The client's ID of the command that made the attempt.
    run_id          uuid not null,
    attempted_at    timestamptz not null,
    -- When the last successful attempt began. Null: there was none.
    listed_at       timestamptz,
    -- Null: the last attempt succeeded.
    problem         text,
    constraint listings_pkey primary key (environment_id, account, region, type),
    constraint listings_environment_id_fkey
        foreign key (environment_id) references kl_internal.environments (id) on delete cascade,
    constraint listings_problem_check
        check (problem in ('unfinished', 'failed', 'cut', 'incomplete'))
);

-- An object that a provider has listed, and that no state had then. See
-- functions/unmanaged/unmanaged.sql.
create table kl_internal.unmatched_objects (
    environment_id  uuid not null,
    account         text not null,
    region          text not null,
    type            text not null,
    resource_id     text not null,
    name            text not null,
    -- Masked. Null: they are not known.
    tags            jsonb,
    first_seen_at   timestamptz not null,
    last_seen_at    timestamptz not null,
    -- No list of its type had succeeded in its account and region before.
    is_inherited    boolean not null,
    is_announced    boolean not null default false,
    constraint unmatched_objects_pkey
        primary key (environment_id, account, region, type, resource_id),
    constraint unmatched_objects_listing_fkey
        foreign key (environment_id, account, region, type)
        references kl_internal.listings (environment_id, account, region, type) on delete cascade
);

-- The versions with which the unmatched objects of an environment were last compared. The row's
-- lock orders the writers of its listings.
create table kl_internal.unmatched_comparisons (
    environment_id  uuid not null,
    compared_at     timestamptz not null default now(),
    -- The version number of each state, by its ID.
    versions        jsonb not null default '{}',
    constraint unmatched_comparisons_pkey primary key (environment_id),
    constraint unmatched_comparisons_environment_id_fkey
        foreign key (environment_id) references kl_internal.environments (id) on delete cascade
);

-- A user's rule that sets unmanaged objects aside. In each pattern, * stands for any characters.
create table kl_internal.unmanaged_rules (
    environment_id  uuid not null,
    type            text not null,
    name            text not null,
    -- KEY or KEY=VALUE. Empty: the rule needs no tag.
    tag             text not null,
    reason          text not null,
    actor           text not null,
    created_at      timestamptz not null default now(),
    constraint unmanaged_rules_pkey primary key (environment_id, type, name, tag),
    constraint unmanaged_rules_environment_id_fkey
        foreign key (environment_id) references kl_internal.environments (id) on delete cascade
);

-- The account and region that a provider configuration had when it last ran for a listing. They
-- place the objects that name none themselves, such as buckets.
create table kl_internal.provider_places (
    state_id  uuid not null,
    provider  text not null,
    account   text not null,
    region    text not null,
    constraint provider_places_pkey primary key (state_id, provider),
    constraint provider_places_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
