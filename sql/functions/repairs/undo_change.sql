-- The rule: an undo takes back what one change did to each object, and keeps all other work.
--
-- Example: v2 removes a and moves b to c, and v3 adds d. The undo of v2 restores a, moves the
-- current c back to b, and leaves d. If v3 had edited c, the undo would be refused.
--
-- undo_steps.sql finds what the change did to each object (a "step"). undo_refusals.sql checks that
-- the steps can be undone, and undo_warnings.sql lists what the user must still check. After a
-- refusal, partial_undo.sql finds the steps that can still be undone.

create or replace function kl.undo_change(
    p_state     text,
    p_change    text,
    p_addresses text[] default null,
    p_apply     boolean default false,
    p_slice     text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state    kl_internal.states%rowtype := kl_internal.lock_for_operation(p_state, p_apply);
    v_saves    constant int8multirange := kl_internal.find_saves(v_state, p_change);
    v_before   kl_internal.state_versions%rowtype;
    v_selected kl_internal.undo_step[];
    v_steps    kl_internal.undo_step[];
    v_replaced bigint[];
    v_restored bigint[];
    v_closed   bigint[];
    v_detail   jsonb;
begin
    perform kl_internal.refuse_move_between_states(v_state, lower(v_saves));
    perform kl_internal.require_readable_since(v_state, lower(v_saves));
    v_selected := kl_internal.select_steps(
        array(select step from kl_internal.undo_steps(v_state.id, v_saves) as step), p_addresses
    );
    select
        coalesce(array_agg(step), '{}'),
        coalesce(array_remove(array_agg(step.current_id), null), '{}'),
        array_remove(array_agg(step.old_id) filter (where step.kind <> 'moved'), null)
    into v_steps, v_replaced, v_restored
    from unnest(v_selected) as step
    -- Leave three kinds of objects as they are: those with no real update, such as only a new
    -- computed value (bookkeeping), outputs and data sources that have changed again (superseded),
    -- and those that already have their old values (restored).
    where step.kind not in ('bookkeeping', 'superseded', 'restored');

    begin
        v_closed := kl_internal.stage_undo(v_state, v_saves, v_steps, p_apply);
    exception when sqlstate 'KL202' or sqlstate 'KL307' then
        get stacked diagnostics v_detail = pg_exception_detail;
        raise exception using
            errcode = sqlstate, detail = v_detail,
            message = sqlerrm || kl_internal.advise_partial_undo(
                v_state, v_saves, v_steps, v_detail -> 'addresses', p_apply, p_slice
            );
    end;

    select version.* into v_before
    from kl_internal.version_of(v_state.id, lower(v_saves) - 1) as version;
    return kl_internal.finish_operation(
        v_state, 'rollback', v_closed, p_apply,
        kl_internal.describe_steps(v_state.id, v_steps) || jsonb_build_object(
            'address', case when cardinality(p_addresses) = 1 then p_addresses[1] end,
            'to_serial', v_before.serial, 'to_version_id', v_before.id,
            'undone_version_no', upper(v_saves) - 1,
            'undone_actor', (
                select version.actor
                from kl_internal.version_of(v_state.id, upper(v_saves) - 1) as version
            ),
            'dependents', kl_internal.list_objects(
                v_state.id, kl_internal.dependents_of(v_state.id, v_replaced)
            ),
            'warnings', kl_internal.warn_of_kept(v_selected, v_before.version_no)
                || kl_internal.warn_of_cloud(v_state.id, v_saves, v_steps)
                || kl_internal.warn_of_later_moves(v_state.id, v_saves, v_steps)
                || kl_internal.warn_of_other_states(v_state.id, v_restored)
                || case when p_addresses is not null then kl_internal.warn_of_other_outputs(
                    v_state.id, lower(v_saves) - 1, kl_internal.paths_below(p_addresses)
                ) end
                || kl_internal.warn_of_exchanges(v_state.id, v_steps)
        ),
        p_slice => p_slice,
        p_arrivals => kl_internal.restored_arrivals(
            v_state.id, array(select step.old_id from unnest(v_steps) as step)
        )
    );
end;
$$;

comment on function kl.undo_change(text, text, text[], boolean, text) is
'Undo one change of a state, and keep the changes that came after it. Real infrastructure is not
changed.

p_change: vN or the ID of any version of the change (a row of kl.state_history); or "last", for the
newest change that changed anything. p_addresses: undo only these instances, resources, modules or
outputs.
The result is one new version, as with kl.rollback_state. It fails if a later change has written one
of the addresses, or if a removed object now has another address. Without p_apply this is a dry run,
and the permission state:read is enough.
p_slice: the caller''s slice. A warning names the objects of other slices.
Locks: state row. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL202, KL203, KL205,
KL206, KL301, KL303, KL307.
Tags: private.';

-- The numbers of all versions of the change that p_change names. Raises: KL001, KL202.
create or replace function kl_internal.find_saves(p_state kl_internal.states, p_change text)
returns int8multirange
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no bigint;
begin
    if p_change = 'last' then
        v_no := kl_internal.last_change(p_state.id, p_state.version_no);
    elsif p_change ~ '^v\d{1,18}$' or p_change ~* '^(?!\d+$)[0-9a-f]{8}(-[0-9a-f-]{0,27})?$' then
        begin
            v_no := kl_internal.match_version(p_state, p_change);
        -- Replace match_version's message, which suggests version formats that an undo refuses.
        exception when sqlstate 'KL202' then
            raise exception using
                errcode = 'KL202',
                detail = json_build_object('state', p_state.name, 'version', p_change),
                message = format(
                    'state "%s" has no version %s; see: kl history', p_state.name, p_change
                );
        end;
    else
        raise exception using
            errcode = 'KL001', detail = json_build_object('version', p_change),
            message = format(
                '"%s" does not name a change; use vN from kl history, a version ID, or last',
                p_change
            );
    end if;
    return kl_internal.saves_of_run(p_state.id, (
        select coalesce(max(save.version_no), v_no)
        from kl_internal.version_of(p_state.id, v_no) as named
        join kl_internal.state_versions as save
            on save.state_id = p_state.id and save.run_id = named.run_id
    ));
end;
$$;

-- The steps whose old or new address is at or below one of p_addresses, or all steps if p_addresses
-- is null. Raises: KL001, KL004, KL203.
create or replace function kl_internal.select_steps(
    p_steps     kl_internal.undo_step[],
    p_addresses text[]
)
returns kl_internal.undo_step[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_paths   kl_internal.paths;
    v_missing text[];
begin
    if p_addresses is null then
        return p_steps;
    end if;
    perform kl_internal.require_addresses(p_addresses, '/addresses/%s');
    v_missing := array(
        select given.address
        from unnest(p_addresses) as given (address)
        cross join lateral kl_internal.paths_below(array[given.address]) as below (paths)
        where not exists (
            select
            from unnest(p_steps) as step
            where below.paths @> step.old_path or below.paths @> step.new_path
        )
    );
    if v_missing <> '{}' then
        raise exception using
            errcode = 'KL203', detail = json_build_object('addresses', v_missing),
            message = format('that change did not write %s; see: kl state history', v_missing[1]);
    end if;

    v_paths := kl_internal.paths_below(p_addresses);
    return array(
        select step
        from unnest(p_steps) as step
        where (v_paths @> step.old_path or v_paths @> step.new_path)
            -- Skip the objects whose only change was to their dependencies or provider. Their old
            -- dependencies may name an address whose move this partial undo does not take back.
            and step.kind <> 'relinked'
    );
end;
$$;

-- Check that the steps can be undone, and put the resulting objects into staged_objects. Returns
-- the IDs of the current rows that the undo replaces or removes. p_saves: the change's version
-- numbers.
-- Raises: KL001, KL202, KL307, each with the addresses that block the undo.
create or replace function kl_internal.stage_undo(
    p_state kl_internal.states,
    p_saves int8multirange,
    p_steps kl_internal.undo_step[],
    p_apply boolean
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_replaced   constant bigint[] := array(
        select step.current_id from unnest(p_steps) as step where step.current_id is not null
    );
    v_dependents bigint[];
begin
    perform kl_internal.refuse_later_writes(p_state.id, p_saves, p_steps);
    perform kl_internal.refuse_occupied(p_state.id, p_steps, v_replaced);
    perform kl_internal.refuse_second_address(p_state.id, p_steps, v_replaced);

    v_dependents := kl_internal.stage_moves_back(p_state, p_steps, v_replaced, p_apply);
    perform kl_internal.stage_restored(
        p_state.id,
        array(select step.old_id from unnest(p_steps) as step where step.kind <> 'moved'),
        'v' || lower(p_saves) - 1
    );
    return v_replaced || v_dependents;
end;
$$;

-- Put the moved objects into staged_objects at their old addresses, and with p_apply record these
-- moves. Returns the row IDs of their dependents, whose stored dependencies are rewritten.
-- p_replaced: the rows that the steps already replace or remove, which are not treated as
-- dependents.
create or replace function kl_internal.stage_moves_back(
    p_state    kl_internal.states,
    p_steps    kl_internal.undo_step[],
    p_replaced bigint[],
    p_apply    boolean
)
returns bigint[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_ids        bigint[];
    v_addresses  text[];
    v_dependents bigint[];
begin
    select array_agg(step.current_id), array_agg(step.old_address) into v_ids, v_addresses
    from unnest(p_steps) as step
    where step.old_address <> step.new_address and step.current_id is not null;
    if v_ids is null then
        return '{}';
    end if;

    if p_apply then
        perform kl_internal.record_renames(
            p_state.id, array_agg(kl_internal.config_path(step.new_address)),
            p_state.id, array_agg(kl_internal.config_path(step.old_address))
        )
        from unnest(p_steps) as step
        where step.old_address <> step.new_address;
        perform kl_internal.record_moves(p_state, p_state, v_ids, v_addresses);
        perform kl_internal.record_move_ends(p_state, p_state, v_ids, v_addresses);
    end if;
    v_dependents := array(
        select unnest(kl_internal.dependents_of(p_state.id, v_ids)) except select unnest(p_replaced)
    );
    perform kl_internal.stage_moved(p_state.id, v_ids, v_addresses, v_dependents);

    -- Unstage the objects that the change both moved and edited. They need their old values instead
    -- of the current ones, and stage_undo stages those next.
    delete from kl_internal.staged_objects as staged
    where staged.xact = pg_current_xact_id()
        and kl_internal.object_path(staged.address, staged.deposed) in (
            select kl_internal.object_path(step.old_address, object.deposed)
            from unnest(p_steps) as step
            cross join lateral kl_internal.object_of(p_state.id, step.current_id) as object
            where step.kind = 'edited' and step.old_address <> step.new_address
        );
    return v_dependents;
end;
$$;

-- Return two fields of kl.undo_change's result. "objects" lists what the undo does to each object.
-- "action" is their common action, "replace" if their actions differ, or "no-op" without objects.
create or replace function kl_internal.describe_steps(
    p_state_id uuid,
    p_steps    kl_internal.undo_step[]
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with effects as (
        select step.current_id as id, 'move' as action, step.old_address as destination
        from unnest(p_steps) as step
        where step.kind = 'moved'
        union all
        select side.id, side.action, null
        from unnest(p_steps) as step
        cross join lateral (values (step.old_id, 'restore'), (step.current_id, 'remove'))
            as side (id, action)
        where step.kind not in ('moved', 'relinked')
        union all
        -- List the relinked objects (only their dependencies or provider changed) only if no step
        -- is a move. With a move, they are merely the dependents of the moved objects.
        select step.old_id, 'replace', null
        from unnest(p_steps) as step
        where step.kind = 'relinked'
            and not exists (select from unnest(p_steps) as other where other.kind = 'moved')
    ),
    listed as (
        select
            object.path, object.address, object.deposed, effect.destination,
            case when count(*) > 1 then 'replace' else min(effect.action) end as action
        from effects as effect
        cross join lateral kl_internal.object_of(p_state_id, effect.id) as object
        group by object.path, object.address, object.deposed, effect.destination
    )
    select jsonb_build_object(
        'objects', coalesce(jsonb_agg(
            jsonb_build_object(
                'address', listed.address, 'deposed_key', listed.deposed, 'action', listed.action,
                'to', listed.destination
            )
            order by listed.path, listed.action
        ), '[]'),
        'action', case
            when count(distinct listed.action) > 1 then 'replace'
            else coalesce(min(listed.action), 'no-op')
        end
    )
    from listed;
$$;
