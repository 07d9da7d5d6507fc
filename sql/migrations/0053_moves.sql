-- Both ends of each state mv of an instance. It outlives the pruning of that version. A move
-- between states has a row in each. See functions/repairs/recorded_moves.sql.
create table kl_internal.moves (
    state_id      uuid not null,
    version_no    bigint not null,
    id            bigint not null generated always as identity,
    from_address  text not null,
    to_address    text not null,
    -- The name of the other state at the time. Null for a move within this state.
    other_state   text,
    -- The object came from the other state.
    has_arrived   boolean not null default false,
    -- A release before 0.13 made the move, so it stops no apply.
    is_inherited  boolean not null default false,
    constraint moves_pkey primary key (state_id, version_no, id),
    constraint moves_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
create index moves_from_idx on kl_internal.moves (state_id, hashtext(from_address));

insert into kl_internal.moves (state_id, version_no, from_address, to_address, is_inherited)
select version.state_id, version.version_no, link.previous_address, object.address, true
from kl_internal.state_versions as version
join kl_internal.objects as object
    on object.state_id = version.state_id and object.opened_no = version.version_no
join kl_internal.predecessors as link on link.state_id = object.state_id and link.id = object.id
where (version.source = 'move' or version.operation = 'state-mv')
    and link.relation = 'moved' and link.previous_id is not null and object.deposed is null;

-- A version with the same number of objects has only renamed one that had arrived earlier.
insert into kl_internal.moves (
    state_id, version_no, from_address, to_address, other_state, has_arrived, is_inherited
)
select
    pending.state_id, pending.version_no,
    case when pending.has_arrived then pending.other_address else pending.address end,
    case when pending.has_arrived then pending.address else pending.other_address end,
    pending.other_state, pending.has_arrived, true
from kl_internal.pending_moves as pending
join kl_internal.state_versions as version
    on version.state_id = pending.state_id and version.version_no = pending.version_no
left join kl_internal.state_versions as earlier
    on earlier.state_id = pending.state_id and earlier.version_no = pending.version_no - 1
where version.object_count is distinct from earlier.object_count;

-- What a change did to one object. See functions/repairs/undo_steps.sql.
create type kl_internal.undo_step as (
    kind         text,
    mode         text,
    old_id       bigint,
    old_path     text collate "C",
    old_address  text,
    new_id       bigint,
    new_path     text collate "C",
    new_address  text,
    current_id   bigint
);
