-- Discard the objects, resource blocks and lists that this transaction has staged, that is,
-- inserted into these tables for write_version to store.
create or replace function kl_internal.clear_stage()
returns void
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    delete from kl_internal.staged_objects as s where s.xact = pg_current_xact_id();
    delete from kl_internal.staged_blocks as s where s.xact = pg_current_xact_id();
    delete from kl_internal.staged_lists as s where s.xact = pg_current_xact_id();
$$;
