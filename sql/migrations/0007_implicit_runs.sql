-- implicit: the client reserved under an ID of its own and has not begun a run with that ID.
-- Such a run ends when its reservations are released.
alter table kl_internal.apply_runs add column implicit boolean not null default false;
