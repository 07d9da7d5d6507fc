-- Writes require the isolation level read committed.

-- Raise KL002 in a read-write transaction with a stricter isolation level. A writer locks the
-- state's row, and then looks for conflicts. Under repeatable read, its snapshot could predate the
-- lock, and hide what the previous writer committed. Serializable is no safer: it detects conflicts
-- only with other serializable transactions.
create or replace function kl_internal.require_read_committed()
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_level text := current_setting('transaction_isolation');
begin
    if v_level in ('repeatable read', 'serializable')
        and current_setting('transaction_read_only') = 'off'
    then
        raise exception using
            errcode = 'KL002', detail = json_build_object('transaction_isolation', v_level),
            message = format(
                'states cannot be locked or changed at isolation level %s; use: begin isolation '
                    'level read committed', v_level
            );
    end if;
end;
$$;
