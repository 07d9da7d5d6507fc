-- The locations by which a backend configuration can name an imported state (backend_states.sql).
create table kl_internal.state_locations (
    state_id  uuid not null,
    location  text not null,
    constraint state_locations_pkey primary key (state_id, location),
    constraint state_locations_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

create index state_locations_location_idx on kl_internal.state_locations (location);

-- What the last import found about a file, such as a lock, or the reason why it left the file out.
-- A file that was never imported has a state with version_no 0.
create table kl_internal.import_findings (
    state_id  uuid not null,
    origin    text not null,  -- the location of the file
    cause     text not null,
    detail    text not null,
    source    text not null,  -- the location and -prefix of the import
    revision  text,  -- an invalid revision, which need not be downloaded again
    constraint import_findings_pkey primary key (state_id, origin, cause),
    constraint import_findings_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

-- The location and -prefix of the kl mirror that made the comparison. Null for kl migrate from.
alter table kl_internal.source_comparisons add column mirror text;

-- A refresh wrote this version while Terraform still used the state's source. The next import
-- replaces its objects, so it is evidence of drift, but no part of the state's history.
alter table kl_internal.state_versions
    add column is_mirror_refresh boolean not null default false;

-- The object with which an import has replaced after_id, without settling the drift
-- (mirrored_drift.sql).
alter table kl_internal.drift add column imported_id bigint;
