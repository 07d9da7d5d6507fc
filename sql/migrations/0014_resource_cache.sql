-- The current resource objects, parsed and masked. Only a cache: see functions/cache.
create table kl_internal.resource_cache (
    state_id               uuid not null,
    id                     bigint not null,  -- of the object
    opened_no              bigint not null,
    address                text not null,
    module                 text,
    mode                   text not null,
    type                   text not null,
    name                   text not null,
    index_key              jsonb,
    deposed                text,
    provider               text,
    dependencies           uuid,
    config_path            text collate "C" not null,
    path                   text collate "C" not null,
    tainted                boolean,
    create_before_destroy  boolean,
    schema_version         numeric,
    sensitive_attributes   jsonb,
    resource_id            text,
    arn                    text,
    reads_state            text,
    attributes             jsonb,
    constraint resource_cache_pkey primary key (state_id, id)
)
with (toast_tuple_target = 8160);  -- a scan should not have to decompress

-- The security barrier keeps filters on this column from using statistics.
alter table kl_internal.resource_cache alter column attributes set statistics 0;

create index resource_cache_type_idx on kl_internal.resource_cache (type);
create index resource_cache_resource_id_idx on kl_internal.resource_cache (resource_id);
create index resource_cache_arn_idx on kl_internal.resource_cache (arn) where arn is not null;
create index resource_cache_reads_state_idx on kl_internal.resource_cache (reads_state)
    where reads_state is not null;

-- Objects whose cached rows may be missing or stale; null stands for all objects of the state.
-- There is no foreign key, because checking it would wait for the state's writer.
create table kl_internal.cache_backlog (
    state_id    uuid not null,
    batch       uuid not null default gen_random_uuid(),
    object_ids  bigint[],
    constraint cache_backlog_pkey primary key (state_id, batch)
)
with (autovacuum_vacuum_scale_factor = 0);

insert into kl_internal.cache_backlog (state_id) select s.id from kl_internal.states as s;

create index states_any_environment_idx on kl_internal.states (name);
create index state_versions_encrypted_idx on kl_internal.state_versions (state_id, version_no)
    where encrypted;
