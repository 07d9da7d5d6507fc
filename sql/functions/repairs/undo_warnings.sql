-- The warnings of kl.undo_change for an undo that it accepts. In this file, p_saves has the version
-- numbers of the change to undo, and p_steps has what it did to each object (undo_steps.sql).

-- Warn of the objects that the undo leaves as they are: outputs and data sources that have changed
-- again, and objects with only bookkeeping changes, such as new computed values. p_before_no: the
-- version before the change.
create or replace function kl_internal.warn_of_kept(
    p_steps     kl_internal.undo_step[],
    p_before_no bigint
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select case step.kind
            when 'superseded' then 'changed again later, so the current value stays: '
            else format(
                'changed only as bookkeeping, so the current attributes stay (-to v%s with the '
                    'address restores them): ', p_before_no
            )
        end || kl_internal.name_some(array_agg(coalesce(step.new_address, step.old_address)))
        from unnest(p_steps) as step
        where step.kind in ('bookkeeping', 'superseded')
        group by step.kind
        order by step.kind desc
    );
$$;

-- An undo changes only the state. Warn that the objects which the change added stay in the cloud,
-- and that those which an apply removed may no longer exist.
create or replace function kl_internal.warn_of_cloud(
    p_state_id uuid,
    p_saves    int8multirange,
    p_steps    kl_internal.undo_step[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select case step.kind
            when 'added' then 'these stay in the cloud, and Terraform forgets them: '
            else 'that change was an apply, so these may no longer exist in the cloud: '
        end || kl_internal.name_some(array_agg(coalesce(step.new_address, step.old_address)))
        from unnest(p_steps) as step
        cross join kl_internal.version_of(p_state_id, lower(p_saves)) as version
        where step.mode = 'managed'
            and (step.kind = 'added' or step.kind = 'removed' and version.source = 'apply')
        group by step.kind
        order by step.kind
    );
$$;

-- Warn if a later state mv has moved objects of the same resource or module as a restored object.
-- The object returns to its old address, which the configuration may no longer have.
create or replace function kl_internal.warn_of_later_moves(
    p_state_id uuid,
    p_saves    int8multirange,
    p_steps    kl_internal.undo_step[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with restored as (
        select
            step.old_address as address,
            -- The object's outermost module call, or its resource if it is in the root module.
            coalesce(
                substring(step.old_address from '^module\.[^.[]+'),
                split_part(step.old_address, '[', 1)
            ) as container
        from unnest(p_steps) as step
        where step.kind = 'removed' and step.mode = 'managed'
    )
    select array(
        select 'a later state mv has moved their siblings, so check that kl plan does not destroy '
            || 'these, and move them too: ' || kl_internal.name_some(array_agg(restored.address))
        from restored
        where exists (
            select
            from kl_internal.moves as move
            where move.state_id = p_state_id and move.version_no >= upper(p_saves)
                and not move.has_arrived
                and kl_internal.address_path(move.from_address)
                    <@ kl_internal.range_below(kl_internal.address_path(restored.container))
        )
        having count(*) > 0
    );
$$;

-- Warn of each address at which the undo replaces one cloud object with another. The warning shows
-- the replaced object's cloud ID, because the state loses it, and the user may have to delete that
-- object.
create or replace function kl_internal.warn_of_exchanges(
    p_state_id uuid,
    p_steps    kl_internal.undo_step[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
    with exchanges as materialized (
        select
            step.old_address as address, step.old_id, present.id as present_id,
            -- Show the ARNs if the IDs are equal, as for objects of the same name in two accounts.
            case when old.object_id <> new.object_id then 'id' else 'arn' end as attribute
        from unnest(p_steps) as step
        cross join lateral kl_internal.open_object(p_state_id, step.old_path) as present
        cross join lateral kl_internal.object_identity(p_state_id, step.old_id) as old
        cross join lateral kl_internal.object_identity(p_state_id, present.id) as new
        where step.mode = 'managed' and (old.object_id <> new.object_id or old.arn <> new.arn)
            -- Skip an object that the undo moves back to another address, because it stays in the
            -- state.
            and present.id not in (
                select moved.current_id
                from unnest(p_steps) as moved
                where moved.old_path <> moved.new_path and moved.current_id is not null
            )
    )
    select array(
        select format(
            '%s: Terraform forgets %s, and manages %s again', exchange.address,
            coalesce(present.attributes ->> exchange.attribute, '(sensitive)'),
            coalesce(old.attributes ->> exchange.attribute, '(sensitive)')
        )
        from exchanges as exchange
        -- content_of masks the attributes, so the warning cannot reveal a sensitive ID.
        cross join lateral kl_internal.content_of(p_state_id, exchange.old_id) as old
        cross join lateral kl_internal.content_of(p_state_id, exchange.present_id) as present
        order by old.path
    );
$$;
