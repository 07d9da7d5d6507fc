-- When a checkout lacks the block of a stored object, kl must know whether the block was removed in
-- the checkout's git history, or was never there. Recorded runs cannot tell for an object from an
-- import or from plain Terraform, because those record no commit. This function therefore uses the
-- table clean_plans (record_clean_plans.sql): if a commit's plan left the object unchanged, that
-- commit had the block, since the plan would have destroyed the object without it.

create or replace function kl.once_configured(
    p_state     text,
    p_addresses text[],
    p_commits   text[],
    p_slice     text default ''
)
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_writes   constant kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
    v_objects  constant json := (
        select json_agg(json_build_object('address', given.address))
        from unnest(p_addresses) as given (address)
    );
begin
    return array(
        with clean as materialized (
            select plan.version_no, plan.unchanged
            from kl_internal.clean_plans as plan
            where plan.state_id = v_state_id and plan.git_commit = any (p_commits)
        ),
        changes as materialized (
            select change.address, change.version_no
            from kl_internal.last_object_changes(v_state_id, p_slice, v_objects, '{}', '{}')
                as change
            where change.is_certain
        )
        select given.address
        from unnest(p_addresses) as given (address)
        cross join lateral kl_internal.open_object(
            v_state_id, kl_internal.address_path(given.address)
        ) as object
        left join changes on changes.address = given.address
        where v_writes @> object.path and exists (
            select
            from clean
            where clean.unchanged @> object.path
                -- The plan must be no older than the object's last change. If pruned versions hide
                -- that change, use the object's last write of any kind.
                and clean.version_no >= coalesce(changes.version_no, object.opened_no)
        )
        order by given.address
    );
end;
$$;

comment on function kl.once_configured(text, text[], text[], text) is
'List the objects that a plan of any given commit has found unchanged since their last change.

p_addresses: the resource instances to look for. p_commits: git commits from kl.clean_commits.
p_slice: the slice that the caller may read; objects outside it are never listed.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';
