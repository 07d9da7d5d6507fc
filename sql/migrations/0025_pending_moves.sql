-- An object that has moved between two states, until an apply shows that its block has followed.
-- Each of the two states has a row. has_arrived: this state is the destination.
-- other_state: the name of the other state at the time. version_no: the version that moved it.
create table kl_internal.pending_moves (
    state_id       uuid not null,
    path           text collate "C" not null,
    address        text not null,
    has_arrived    boolean not null,
    other_state    text not null,
    other_address  text not null,
    version_no     bigint not null,
    constraint pending_moves_pkey primary key (state_id, path),
    constraint pending_moves_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
