create or replace function kl.forget_readings(p_state text, p_blocks text[])
returns void
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
begin
    perform kl_internal.forget_readings(
        (kl_internal.find_state(p_state, 'state:read')).id, p_blocks
    );
end;
$$;

comment on function kl.forget_readings(text, text[]) is
'Make kl plan -changed refresh some blocks again, because a plan has found drift in them.

p_blocks may also name single instances; the other instances of their blocks then still count as
refreshed. Afterwards, the receipts (cached results) of these blocks and of whole root modules count
only for plans without a refresh. This needs only state:read, because a read-only plan finds drift,
too, and the call can only cause a further refresh.
Raises: KL001, KL101, KL102, KL201, KL206.
Tags: private, repeatable.';

-- Delete the records that providers have refreshed some blocks or instances, so that the next plan
-- refreshes them again. This is needed when the real objects may differ from the stored ones
-- without any write: a plan has found drift, or an apply is about to change them and may never
-- save. The receipts (cached results) stay, and still count for plans without a refresh.
create or replace function kl_internal.forget_readings(p_state_id uuid, p_blocks text[])
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths kl_internal.paths;
begin
    if coalesce(cardinality(p_blocks), 0) = 0 then
        return;
    end if;
    v_paths := kl_internal.instance_paths(p_state_id, p_blocks);
    -- Serialize with the other writers of this state's receipts, which all lock this row first.
    perform from kl_internal.receipt_keys as receipt_key
    where receipt_key.state_id = p_state_id
    for update;
    -- Record the receipts of these blocks, and of all root modules ("root:..."), as not refreshed.
    update kl_internal.receipts as receipt
    set refreshed_no = null
    where receipt.state_id = p_state_id and receipt.refreshed_no is not null and (
        starts_with(receipt.address, 'root:') or kl_internal.address_path(receipt.address) in (
            select kl_internal.config_path(given.address) from unnest(p_blocks) as given (address)
        )
    );
    delete from kl_internal.plan_readings as reading
    where reading.state_id = p_state_id and reading.path_digest = any (array(
        select kl_internal.text_digest(object.path)
        from kl_internal.open_objects(p_state_id, v_paths) as object
    ));
    -- Remove the objects from the addresses that each slice's last kl refresh has read (confirmed).
    update kl_internal.refresh_runs as run
    set confirmed = run.confirmed - v_paths
    where run.state_id = p_state_id and run.id = any (array(
        select last_run.id
        from kl_internal.last_stored_refreshes(p_state_id) as last_run
        where last_run.confirmed is not null
    ));
end;
$$;
