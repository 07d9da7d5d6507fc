-- Receipts of kl plan -changed. They are a cache: losing one only costs time.

-- Inputs can be weak passwords, so everything is hashed with a random key of the state.
create table kl_internal.receipt_keys (
    state_id  uuid not null,
    key       bytea not null default uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()),
    constraint receipt_keys_pkey primary key (state_id)
);

-- Terraform planned a block with some inputs and found nothing to do.
-- reads: "ADDRESS ATTRIBUTE" for what it reads in the state; without an attribute, its own objects.
-- own_digest, read_digest: of those two groups when it was planned.
-- No foreign key: checking it would make the state's writers wait for a large batch.
create table kl_internal.receipts (
    state_id     uuid not null,
    inputs       bytea not null,
    address      text collate "C" not null,
    reads        text[] collate "C" not null,
    own_digest   bigint not null,
    read_digest  bigint not null,
    expires_at   timestamptz not null,
    constraint receipts_pkey primary key (state_id, inputs)
);

create index receipts_address_idx on kl_internal.receipts (state_id, md5(address), expires_at);
create index receipts_expires_at_idx on kl_internal.receipts (state_id, expires_at);

-- The credential that may still call kl.narrow_slice for the slice of a plan.
alter table kl_internal.slices add column narrower text;
