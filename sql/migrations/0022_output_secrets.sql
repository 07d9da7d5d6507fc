-- Sensitive outputs are masked in the states that read them.

-- Every state name that a state has ever read outputs from. The other state need not exist.
-- place: the prefix ws_.../env_.../ of the name, or '' for the default environment.
create table kl_internal.upstreams (
    state_id  uuid not null,
    place     text not null,
    name      text not null,
    constraint upstreams_pkey primary key (state_id, place, name),
    constraint upstreams_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

create index upstreams_name_idx on kl_internal.upstreams (name);

-- The strings of 8 or more characters in the sensitive outputs of a state, in all stored versions.
-- is_secret: false for a leaf of an object or a list, until a resource marks it too.
-- There is no foreign key, because checking it would wait for the state's writer.
create table kl_internal.output_secrets (
    state_id   uuid not null,
    digest     uuid not null,
    is_secret  boolean not null,
    value      text not null,
    constraint output_secrets_pkey primary key (state_id, digest)
);

-- The outputs that a permanent slice has written although another slice owns their names, and
-- their bodies in the same order. Only this slice reads them.
alter table kl_internal.slices
    add column clashing text[] not null default '{}',
    add column clashing_bodies json[] not null default '{}';

alter type kl_internal.document_changes
    add attribute clashing text[],
    add attribute clashing_bodies json[];
