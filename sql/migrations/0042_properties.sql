-- See functions/inventory/properties_of.sql. The installer invalidates the cached rows. With this
-- migration, it also corrects the stored history (functions/inventory/inherited_predecessors.sql).
alter table kl_internal.resource_cache add column properties jsonb;

-- The security barrier keeps filters on this column from using statistics.
alter table kl_internal.resource_cache alter column properties set statistics 0;
