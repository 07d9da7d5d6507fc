create or replace function kl.discard_cached_results()
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl.require_admin();
    perform kl_internal.discard_cached_results();
end;
$$;

comment on function kl.discard_cached_results() is
'Make the next kl apply -changed of each state in this database plan and refresh all its objects.

`kld restore` does this itself. Call it after a restore with another tool, or a point-in-time
recovery. States, their history and their drift do not change.
Raises: KL101, KL102.
Tags: public.';

-- Delete the cached results (receipts), and the records of which objects were refreshed
-- (plan_readings and refresh_runs.confirmed). A restored database lacks the applies since its
-- backup, so it cannot prove that the real objects equal the stored ones.
-- Deleting only the receipts would not be enough. A plan without a refresh records new receipts,
-- and an apply would trust them if an old record said that their objects were refreshed.
create or replace function kl_internal.discard_cached_results()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
begin
    -- Wait for the transactions that write receipts. Each first locks its state's row in
    -- receipt_keys.
    perform from kl_internal.receipt_keys as receipt_key order by receipt_key.state_id for update;
    delete from kl_internal.receipts;
    delete from kl_internal.plan_readings;
    update kl_internal.refresh_runs as run set confirmed = null where run.confirmed is not null;
end;
$$;
