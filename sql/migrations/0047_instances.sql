-- An instance of a keyed block that a plan has refreshed, and left unchanged. See
-- functions/plans/unread_objects.sql.
create table kl_internal.plan_readings (
    state_id     uuid not null,
    path_digest  uuid not null,
    -- The version that wrote the object which the plan has read.
    version_no   bigint not null,
    -- The client's hash of the block's own text, keyed like a receipt.
    block_text   bytea not null,
    constraint plan_readings_pkey primary key (state_id, path_digest),
    constraint plan_readings_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

alter table kl_internal.slices
    -- The instances that the slice of a plan lacks, although it has their blocks.
    add column hidden text[] not null default '{}';
