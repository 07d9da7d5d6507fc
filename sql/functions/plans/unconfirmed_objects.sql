-- This file decides when a plan that refreshes may skip a block because of a receipt (a cached
-- result). A path is an address in sortable form (core/address_path.sql).
--
-- A stored object may differ from the real one from the moment it is written: a provider may store
-- a value that the cloud has refused, and a rollback or a push stores anything. A plan without a
-- refresh then finds no change, although the change is still to be made. So a receipt counts only
-- if a provider has read each of its objects since that object's last write. Either the receipt's
-- own plan did that, or kl refresh did.

-- Return the blocks in p_paths that have an "unconfirmed" object: one that kl refresh has neither
-- updated nor found unchanged since the object's last write. A receipt for one of these blocks
-- counts only if its plan refreshed at version needed_no or later.
create or replace function kl_internal.unconfirmed_objects(
    p_state_id uuid,
    p_paths    kl_internal.paths
)
returns table (config_path text, needed_no bigint)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select owner.config_path, max(unconfirmed.needed_no)
    from (
        select object.block, max(object.needed_no) as needed_no
        from kl_internal.unconfirmed_instances(p_state_id, p_paths) as object
        group by object.block
    ) as unconfirmed
    cross join lateral kl_internal.block_of(p_state_id, unconfirmed.block) as owner
    where kl_internal.has_real_objects(owner)
    group by owner.config_path;
$$;

-- Like unconfirmed_objects, but with one row for each object instead of each block, and without the
-- filter has_real_objects. Inlined.
create or replace function kl_internal.unconfirmed_instances(
    p_state_id uuid,
    p_paths    kl_internal.paths
)
returns table (address text, path text, block uuid, needed_no bigint)
language sql stable
as $$
    with last_refreshes as materialized (
        select run.from_no, run.to_no, run.confirmed
        from kl_internal.last_stored_refreshes(p_state_id) as run
        where run.confirmed is not null
    ),
    -- The objects with drift that a refresh has found, but not stored: a deletion, or a value that
    -- only an unstored object has (drift/unstored_objects.sql). Only another read shows it.
    outdated as materialized (
        select drift.path
        from kl_internal.drift as drift
        where drift.watched_state = p_state_id and (
            drift.kind = 'deleted' or drift.kind = 'changed' and exists (
                select
                from kl_internal.object_of(p_state_id, drift.after_id) as live
                where live.opened_no = 0
            )
        )
    )
    select
        object.address, object.path, object.block,
        -- For an outdated object, use the largest bigint, so that no receipt counts.
        case when lookup.is_outdated then 9223372036854775807 else object.opened_no end
    from kl_internal.open_objects(p_state_id, p_paths) as object
    cross join lateral (
        select object.path in (select outdated.path from outdated)
    ) as lookup (is_outdated)
    where lookup.is_outdated or not exists (
        select
        from last_refreshes as run
        -- The refresh must have read this address (confirmed). The object's row must either date
        -- from before the refresh (from_no), or be the one that the refresh wrote (to_no).
        where run.confirmed @> object.path
            and (object.opened_no <= run.from_no or object.opened_no = run.to_no)
    );
$$;

-- Whether a block manages infrastructure that can drift. A terraform_data object exists only in the
-- state. Inlined.
create or replace function kl_internal.has_real_objects(p_block kl_internal.blocks)
returns boolean
language sql immutable parallel safe
as $$
    select p_block.mode = 'managed' and p_block.type <> 'terraform_data';
$$;

-- Return the paths that a refresh has read: p_paths, without the objects that it did not read.
-- p_unread: the row IDs of those objects.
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
