-- The identifiers in the attributes of each row of resource_cache. Only a cache: see
-- functions/references. An object that is not indexed yet has a single row, with nulls.
create table kl_internal.identifier_cache (
    state_id    uuid not null,
    id          bigint not null,  -- of the object
    identifier  text collate "C",
    attribute   text,
    role        text
);

create index identifier_cache_object_idx on kl_internal.identifier_cache (state_id, id);
create index identifier_cache_identifier_idx on kl_internal.identifier_cache (identifier)
    where identifier is not null;
create index identifier_cache_pending_idx on kl_internal.identifier_cache (state_id)
    where identifier is null;

insert into kl_internal.cache_backlog (state_id) select s.id from kl_internal.states as s;
