-- imported: the version was copied from another backend, which recorded its date but not its
-- author. The importer stays in the event.
alter table kl_internal.state_versions add column imported boolean not null default false;

-- When a mirror's refresh really ran, if an import has since moved its created_at back.
alter table kl_internal.state_versions add column refreshed_at timestamptz;

update kl_internal.state_versions as version
set imported = true, actor = 'unknown'
from kl_internal.events as event
where event.kind = 'migrate' and event.state_id = version.state_id
    and (event.detail ->> 'version_no')::bigint = version.version_no and version.source = 'import';

create index state_versions_unreadable_idx on kl_internal.state_versions (state_id, version_no)
    where pruned or encrypted;
create index state_versions_imported_idx on kl_internal.state_versions (digest) where imported;
create index events_deletion_idx on kl_internal.events (state_id, id)
    where kind in ('delete', 'undelete');

-- What an object's content follows. It is no cache, because it outlives kl prune. See
-- functions/inventory/predecessors.sql, with which the installer fills it for stored versions.
create table kl_internal.predecessors (
    state_id          uuid not null,
    id                bigint not null,  -- of the object
    previous_id       bigint,           -- null if the object came from another state
    first_seen_at     timestamptz,      -- null: the time of the object's own version
    changed_at        timestamptz,      -- likewise
    relation          text not null,
    previous_address  text,             -- only for a move
    constraint predecessors_pkey primary key (state_id, id)
);

create index predecessors_previous_idx on kl_internal.predecessors (previous_id);

alter table kl_internal.resource_cache
    add column account text,
    add column region text,
    add column tags jsonb,
    add column tags_status text;

alter table kl_internal.resource_cache alter column tags set statistics 0;

-- The resource objects that each version wrote or removed. Only a cache: see
-- functions/cache/index_changes.sql. The visible ID is its only value.
create table kl_internal.change_index (
    state_id      uuid not null,
    version_no    bigint not null,
    created_at    timestamptz not null,
    old_id        bigint,
    new_id        bigint,
    state_name    text not null,
    address       text not null,
    deposed       text,
    type          text not null,
    change        text,              -- null if kl.resource_changes does not list the row
    action        text,
    is_inventory  boolean not null,  -- the version wrote this content of a managed object
    is_global     boolean not null,
    hidden_cause  text,
    resource_id   text
);

alter table kl_internal.change_index replica identity full;

create index change_index_version_idx on kl_internal.change_index (state_id, version_no);
create index change_index_created_at_idx on kl_internal.change_index (created_at);
create index change_index_state_name_idx on kl_internal.change_index (state_name);
create index change_index_resource_id_idx on kl_internal.change_index (resource_id);
create index change_index_hidden_idx on kl_internal.change_index (state_id)
    where hidden_cause is not null;

-- By how much a version changed the number of objects that visibly name an account or a region.
-- Only a cache, which is filled and invalidated with change_index.
create table kl_internal.location_counts (
    state_id    uuid not null,
    version_no  bigint not null,
    difference  bigint not null,
    provider    text,
    kind        text not null,  -- account or region
    value       text not null
);

alter table kl_internal.location_counts replica identity full;

create index location_counts_version_idx on kl_internal.location_counts (state_id, version_no);

-- Versions whose rows in those two tables may be missing or stale.
create table kl_internal.change_backlog (
    state_id  uuid not null,
    batch     uuid not null default gen_random_uuid(),
    versions  int8multirange not null,
    constraint change_backlog_pkey primary key (state_id, batch)
)
with (autovacuum_vacuum_scale_factor = 0);
