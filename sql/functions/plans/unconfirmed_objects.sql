-- The rule that makes a receipt safe for a plan that refreshes.
--
-- A stored object may differ from the real one from the moment it is written: a provider may store
-- a value that the cloud has refused, and a rollback or a push stores anything. A plan without a
-- refresh then finds no change, although the change is still to be made. So a receipt counts only
-- if a provider has read each of its objects since that object's last write. Either the receipt's
-- own plan did that, or kl refresh did.

-- The objects that kl refresh has neither stored nor confirmed since their last write. A receipt
-- for one of them counts only if its plan refreshed at version needed_no or later.
create or replace function kl_internal.unconfirmed_objects(
    p_state_id uuid,
    p_paths    kl_internal.paths
)
returns table (config_path text, needed_no bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with last_refreshes as materialized (
        select distinct on (run.slice) run.from_no, run.to_no, run.confirmed
        from kl_internal.refresh_runs as run
        where run.state_id = p_state_id and run.confirmed is not null
        order by run.slice, run.to_no desc
    ),
    missing as materialized (
        select drift.path
        from kl_internal.drift as drift
        where drift.open_state = p_state_id and drift.kind = 'deleted'
    ),
    unconfirmed as (
        select
            object.block,
            -- No receipt counts for an object that a refresh has looked for in vain.
            max(case when lookup.is_missing then 9223372036854775807 else object.opened_no end)
                as needed_no
        from kl_internal.open_objects(p_state_id, p_paths) as object
        cross join lateral (
            select object.path in (select missing.path from missing)
        ) as lookup (is_missing)
        where lookup.is_missing or not exists (
            select
            from last_refreshes as run
            where run.confirmed @> object.path
                and (object.opened_no <= run.from_no or object.opened_no = run.to_no)
        )
        group by object.block
    )
    select block.config_path, max(unconfirmed.needed_no)
    from unconfirmed
    cross join lateral kl_internal.block_of(p_state_id, unconfirmed.block) as block
    -- The objects of the built-in provider exist only in the state.
    where block.mode = 'managed' and block.type <> 'terraform_data'
    group by block.config_path;
$$;

-- The paths whose objects a refresh of p_paths has read. p_unread: the IDs of the others.
create or replace function kl_internal.confirmed_paths(
    p_state_id uuid,
    p_paths    kl_internal.paths,
    p_unread   bigint[]
)
returns kl_internal.paths
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_paths - kl_internal.exact_paths(array(
        select object.path
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.id = any (p_unread)
    ));
$$;

-- Forget that providers have read the objects of some blocks, because the real objects may differ
-- from the stored ones without any write: a plan has found drift, or an apply is about to change
-- them and may never save. The receipts stay, and still count for plans without a refresh.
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
    -- The writers of a state's receipts take this lock first.
    perform from kl_internal.receipt_keys as receipt_key
    where receipt_key.state_id = p_state_id
    for update;
    update kl_internal.receipts as receipt
    set refreshed_no = null
    where receipt.state_id = p_state_id and receipt.refreshed_no is not null and (
        receipt.address in (select unnest(p_blocks)) or starts_with(receipt.address, 'root:')
    );
    update kl_internal.refresh_runs as run
    set confirmed = run.confirmed - v_paths
    where run.state_id = p_state_id and run.id in (
        select distinct on (last_run.slice) last_run.id
        from kl_internal.refresh_runs as last_run
        where last_run.state_id = p_state_id and last_run.confirmed is not null
        order by last_run.slice, last_run.to_no desc
    );
end;
$$;
