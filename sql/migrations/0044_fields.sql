-- A finding becomes a field, and a plan sorts it. functions/drift/about_drift.sql has the model.
-- The installer divides the open and the accepted findings (split_stored_drift.sql).
alter table kl_internal.drift
    -- The digests of the steps from the argument to a value or a collection in it.
    add column field uuid[] not null default '{}',
    -- What the last plan has shown. Null: there was none.
    add column plan_verdict text
        constraint drift_plan_verdict_check
        check (plan_verdict in ('undone', 'adopted', 'tolerated')),
    -- The client's digest of that plan's inputs. Null: the next refresh plans again.
    add column plan_inputs text,
    drop constraint drift_kind_check,
    add constraint drift_kind_check
        check (kind in ('changed', 'deleted', 'tolerated', 'computed', 'normalized', 'ignored'));

-- In the order of kl_internal.leading_finding, which each of an object's findings calls.
drop index kl_internal.drift_open_idx;
create index drift_open_idx on kl_internal.drift (
    open_state, path,
    array_position('{deleted,changed,tolerated,ignored,computed,normalized}'::text[], kind),
    (left_no is not null), id
);

-- The tolerated fields that a webhook has named. See functions/drift/drift_news.sql.
create table kl_internal.named_fields (
    state_id  uuid not null,
    digest    uuid not null,
    constraint named_fields_pkey primary key (state_id, digest),
    constraint named_fields_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

alter type kl_internal.part drop attribute planned, add attribute field uuid[];

-- An object as it is stored and as its provider has returned it, with all that compares the two.
create type kl_internal.compared_object as (
    state_id       uuid,
    path           text,
    stored_id      bigint,
    live_id        bigint,
    -- Judged values: see functions/drift/judged_values.sql.
    stored         jsonb,
    live           jsonb,
    schema         jsonb,
    -- The shared arguments of its type.
    shared         jsonb,
    -- The pattern of its ignored paths.
    ignored        text,
    -- The arguments that its block sets, or null if they are unknown.
    set_arguments  text[],
    -- When the previous refresh began.
    last_read_at   timestamptz
);

-- Who manages the shared argument of an object. The arrays have the digests of elements.
create type kl_internal.ownership as (
    -- Its block does not set the argument.
    is_unset     boolean,
    is_owned     boolean,
    owned        uuid[],
    -- The same, with the owners that have ended since the object was last read.
    was_owned    boolean,
    once_owned   uuid[]
);
