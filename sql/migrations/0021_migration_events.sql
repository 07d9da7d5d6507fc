-- kl migrate looks up the last import of each state.
create index events_migrate_idx on kl_internal.events (state_id, id) where kind = 'migrate';

-- It gets two more columns.
drop function if exists kl.migration_status(text, text);
