-- The secret from which kl.review_keys derives its keys. It belongs to the environment, because a
-- review may precede the first write of a state, and its token may be read-only.
--
-- Adding the column with its default would rewrite the table, which a running read with an older
-- snapshot would then find empty.
alter table kl_internal.environments add column review_secret bytea;

alter table kl_internal.environments alter column review_secret
    set default uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid());

update kl_internal.environments set review_secret = default;

alter table kl_internal.environments alter column review_secret set not null;
