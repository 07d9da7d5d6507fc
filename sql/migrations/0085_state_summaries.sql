-- The states whose rows in location_cache and name_link_cache are outdated, besides those in
-- cache_backlog: see functions/cache/summarize_state.sql.
create table kl_internal.summary_backlog (
    state_id  uuid primary key
);

-- The account and region that the objects of a provider configuration agree on. Only a cache.
create table kl_internal.location_cache (
    state_id  uuid not null,
    provider  text not null,
    account   text,
    region    text,
    primary key (state_id, provider)
);

-- The rows of kl.name_references. Only a cache.
create table kl_internal.name_link_cache (
    state_id      uuid not null,
    address       text not null,
    attribute     text not null,
    used_address  text not null,
    used_type     text not null,
    identifier    text not null
);

create index name_link_cache_state_idx on kl_internal.name_link_cache (state_id);

-- Logical replication needs a replica identity, and an address can be too long for a key.
alter table kl_internal.name_link_cache replica identity full;

insert into kl_internal.summary_backlog (state_id) select s.id from kl_internal.states as s;
