-- Several grants for each token and rule, and the reads between states.

-- grants: [{"permissions", "environment_id", "state_prefix", "slice"}]. A null limit is no limit.
alter table kl_internal.tokens add column grants jsonb;
alter table kl_internal.rules add column grants jsonb;

update kl_internal.tokens as t
set grants = jsonb_build_array(jsonb_build_object(
    'permissions', t.permissions, 'environment_id', t.environment_id,
    'state_prefix', t.state_prefix, 'slice', t.slice
));
update kl_internal.rules as r
set grants = jsonb_build_array(jsonb_build_object(
    'permissions', r.permissions, 'environment_id', r.environment_id,
    'state_prefix', r.state_prefix, 'slice', r.slice
));

alter table kl_internal.tokens
    alter column grants set not null,
    drop column permissions, drop column environment_id, drop column state_prefix,
    drop column slice;
alter table kl_internal.rules
    alter column grants set not null,
    drop column permissions, drop column environment_id, drop column state_prefix,
    drop column slice;

-- The fields stay, because the options of foreign servers contain such a row as text.
alter type kl_internal.caller rename to access_grant;
create type kl_internal.caller as (principal text, identity jsonb);

-- What the configuration of a state reads from other states (kl.record_state_reads).
-- slice: that of the root module; '' for the whole state and for "rest". outputs: null for all.
-- stored: the state had this data source at version_no, so the read ends when that is removed.
-- ended: the configuration no longer has the read. This also hides a data source that the state has
-- kept since version_no or earlier.
create table kl_internal.state_reads (
    state_id        uuid not null,
    address         text not null,
    reads_state     text not null,
    slice           text not null,
    config_address  text not null,
    outputs         text[],
    stored          boolean not null,
    ended           boolean not null,
    version_no      bigint not null,
    read_since      timestamptz not null default now(),
    constraint state_reads_pkey primary key (state_id, address, reads_state, slice),
    constraint state_reads_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

create index state_reads_reads_state_idx on kl_internal.state_reads (reads_state);
