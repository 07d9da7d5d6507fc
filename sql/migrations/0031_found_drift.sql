-- The objects that the plan of a running kl apply has found changed outside Terraform. The first
-- save of that run turns them into drift, and removes these rows.
-- stored_path: where the object is in the state. path: where it will be, after the plan's moves.
-- attributes_digest, attributes_length: of the JSON text of the refreshed attributes, which are not
-- sent. Null: the object is gone, or the plan is encrypted and leaves the object alone.
create table kl_internal.found_drift (
    state_id           uuid not null,
    apply_id           uuid not null,
    stored_path        text collate "C" not null,
    path               text collate "C" not null,
    is_gone            boolean not null,
    attributes_digest  uuid,
    attributes_length  integer,
    constraint found_drift_pkey primary key (state_id, apply_id, stored_path),
    constraint found_drift_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);
