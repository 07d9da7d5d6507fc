-- Refreshes of one slice, and drift that is expected.

alter table kl_internal.refresh_runs add column slice text not null default '';

-- ignored: it would be "changed", but rules cover every changed argument.
alter table kl_internal.drift
    drop constraint drift_kind_check,
    add constraint drift_kind_check
        check (kind in ('changed', 'deleted', 'computed', 'normalized', 'ignored'));

-- An attribute whose changes are expected. source "user": address and attribute are patterns.
-- source "configuration": an entry of a block's ignore_changes, as the last refresh in its root
-- module read it.
create table kl_internal.drift_rules (
    state_id    uuid not null,
    source      text not null,
    address     text not null,
    attribute   text not null,
    reason      text not null,
    actor       text not null,
    created_at  timestamptz not null default now(),
    constraint drift_rules_pkey primary key (state_id, source, address, attribute),
    constraint drift_rules_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade,
    constraint drift_rules_source_check check (source in ('user', 'configuration'))
);
