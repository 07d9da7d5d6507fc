-- Masks follow an object through moves, renames and rollbacks.

-- unmarked: the attributes come from Terraform before 1.8, which did not record what the provider's
-- schema calls sensitive, whichever release wrote the version that opened the object.
alter table kl_internal.objects add column unmarked boolean not null default false;
alter table kl_internal.staged_objects add column unmarked boolean not null default false;

-- abbreviated: kl_internal.projected of a body that is too large to parse for every query, else
-- null. Not masked. The installer fills it for existing rows (kl_internal.abbreviate_stored).
alter table kl_internal.objects add column abbreviated jsonb;

-- Two configuration addresses that one object has had. They share their sensitive marks. Each pair
-- is stored in both directions. There is no foreign key: the other state may leave this database.
create table kl_internal.renames (
    state_id        uuid not null,
    config_path     text collate "C" not null,
    other_state_id  uuid not null,
    other_path      text collate "C" not null,
    other_digest    uuid not null,  -- of other_path: two long paths exceed the size of an index row
    constraint renames_pkey primary key (state_id, config_path, other_state_id, other_digest)
);
