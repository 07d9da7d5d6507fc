-- While a table is published for logical replication, PostgreSQL deletes from it only if it has a
-- replica identity. This table has no key, because the placeholder of an object consists of nulls.
alter table kl_internal.identifier_cache replica identity full;
