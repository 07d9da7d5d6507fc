create or replace function kl.move_resources(
    p_state    text,
    p_moves    json,
    p_to_state text default null,
    p_apply    boolean default false,
    p_create   boolean default false,
    p_slice    text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_states     kl_internal.states[] := kl_internal.lock_two_states(
        p_state, p_to_state, p_apply, p_create
    );
    v_from       kl_internal.states%rowtype := v_states[1];
    v_to         kl_internal.states%rowtype := v_states[2];
    v_moved      record := kl_internal.plan_moves(v_from.id, v_to.id, p_moves);
    v_dependents bigint[] := kl_internal.dependents_of(v_from.id, v_moved.ids);
    v_arrivals   kl_internal.arrival[] := kl_internal.moved_arrivals(
        v_from, v_to, v_moved.ids, v_moved.addresses, p_slice
    );
    v_head       kl_internal.document_head;
    v_source     jsonb;
    v_target     jsonb;
    v_preview    jsonb;
begin
    -- Refuse a move from a state that the caller cannot read into one that it can read, because the
    -- move would reveal the objects.
    if v_from.id <> v_to.id
        and not kl_internal.may('state:read', v_from.environment_id, v_from.name)
        and exists (
            select
            from unnest(kl_internal.caller_grants()) as g
            where kl_internal.includes(g.permissions, 'state:read')
                and kl_internal.covers_state(g, v_to.environment_id, v_to.name)
        )
    then
        raise exception using
            errcode = 'KL102', detail = '{"permission": "state:read"}',
            message = 'a move into a state that the caller can read needs the permission '
                'state:read for the source, too';
    end if;
    v_preview := jsonb_build_object(
        'objects', (
            select jsonb_agg(
                jsonb_build_object('address', o.address, 'to', m.address, 'deposed_key', o.deposed)
                order by o.path
            )
            from unnest(v_moved.ids, v_moved.addresses) as m (id, address)
            join kl_internal.objects as o on o.state_id = v_from.id and o.id = m.id
        ),
        'dependents', kl_internal.list_objects(v_from.id, v_dependents),
        'warnings', case when v_dependents = '{}' then '[]' else jsonb_build_array(
            case
                when v_from.id = v_to.id
                    then 'dependents whose stored dependencies get the new address: '
                else 'dependents that stay in the source state and still list the old address: '
            end || cardinality(v_dependents)
        ) end
    );
    if p_apply then
        perform kl_internal.record_renames(
            v_from.id, array_agg(kl_internal.config_path(o.address)),
            v_to.id, array_agg(kl_internal.config_path(m.address))
        )
        from unnest(v_moved.ids, v_moved.addresses) as m (id, address)
        join kl_internal.objects as o on o.state_id = v_from.id and o.id = m.id;
        perform kl_internal.record_moves(v_from, v_to, v_moved.ids, v_moved.addresses);
        perform kl_internal.record_move_ends(v_from, v_to, v_moved.ids, v_moved.addresses);
    end if;
    if v_from.id = v_to.id then
        perform kl_internal.stage_moved(v_from.id, v_moved.ids, v_moved.addresses, v_dependents);
        return kl_internal.finish_operation(
            v_from, 'move', v_moved.ids || v_dependents, p_apply, v_preview,
            p_slice => p_slice, p_arrivals => v_arrivals
        ) || '{"to_committed_serial": null, "to_version_id": null}'::jsonb;
    end if;

    -- The move is between two states. Add the objects to the destination state first, then remove
    -- them from the source state.
    perform kl_internal.stage_moved(v_from.id, v_moved.ids, v_moved.addresses, '{}');
    if v_to.version_no = 0 then
        v_head := kl_internal.new_document_head(
            p_serial => 1,
            p_lineage => gen_random_uuid()::text,
            p_terraform_version => (kl_internal.current_version(v_from.id)).terraform_version
        );
        v_preview := jsonb_insert(
            v_preview, '{warnings,0}', to_jsonb('the move creates the state ' || p_to_state)
        );
    end if;
    v_target := kl_internal.finish_operation(
        v_to, 'move', '{}', p_apply, '{}', v_head, p_arrivals => v_arrivals
    );
    -- Delete the destination state if lock_two_states created it and nothing was written, as in a
    -- dry run.
    perform kl_internal.forget_unwritten(v_to);
    v_preview := v_preview || jsonb_build_object(
        'to_state', v_target #> '{preview,state}',
        'to_conflicts', v_target #> '{preview,conflicts}',
        'warnings', (v_preview -> 'warnings') || (v_target #> '{preview,warnings}')
            || kl_internal.left_behind(v_from.id)
    );
    if v_target ->> 'new_version_id' is not null then
        perform kl_internal.carry_findings(v_from.id, v_moved.ids, v_to.id, v_moved.addresses);
    end if;
    v_source := kl_internal.finish_operation(
        v_from, 'move', v_moved.ids, p_apply, v_preview, p_slice => p_slice
    );
    if v_target ->> 'new_version_id' is not null then
        perform kl_internal.record_arrivals(
            kl_internal.current_version(v_from.id), kl_internal.current_version(v_to.id)
        );
    end if;
    return v_source || jsonb_build_object(
        'to_committed_serial', v_target -> 'committed_serial',
        'to_version_id', v_target -> 'new_version_id'
    );
end;
$$;

comment on function kl.move_resources(text, json, text, boolean, boolean, text) is
'Move resources to other addresses, in their state or in another one. Real infrastructure is not
changed.

p_moves: [{"address": "aws_vpc.main", "to": "aws_vpc.core"}], for instances, resources or modules.
The moves are atomic, and never overwrite an object. Stored dependencies get the new address, except
in dependents that stay behind in another state.
Without p_apply this is a dry run, and the permission state:read is enough. p_create: create
p_to_state if it does not exist.
p_slice: the caller''s slice. An object that moves from it stays in that slice, unless another slice
covers the new address, or has an object in the destination''s block or child module. A warning
reports when objects pass to another slice.
Locks: state rows. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL203, KL205, KL206,
KL301, KL303.
Tags: public.';

-- Return a JSON array of warnings about the data that stays in the source state p_state_id when
-- objects move to another state.
create or replace function kl_internal.left_behind(p_state_id uuid)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select to_jsonb(array(
        select 'stored provider configurations stay in the source state'
        where exists (select from kl_internal.provider_configs as c where c.state_id = p_state_id)
    ));
$$;

-- Lock the rows of both states in the order of their IDs, so that two moves cannot deadlock.
-- Returns the source and the destination.
create or replace function kl_internal.lock_two_states(
    p_state    text,
    p_to_state text,
    p_apply    boolean,
    p_create   boolean
)
returns kl_internal.states[]
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_from  kl_internal.states%rowtype;
    v_to_id uuid;
begin
    if p_to_state is null then
        v_from := kl_internal.lock_for_operation(p_state, p_apply);
        return array[v_from, v_from];
    end if;
    begin
        v_to_id := kl.state_id(p_to_state);
    exception when sqlstate 'KL201' then
        if p_create is not true then
            raise exception using
                errcode = 'KL201', detail = json_build_object('state', p_to_state),
                message = format('state "%s" not found; to create it, add -create', p_to_state);
        end if;
    end;
    if kl.state_id(p_state) > v_to_id then
        perform kl_internal.lock_for_operation(p_to_state, p_apply);
    end if;
    v_from := kl_internal.lock_for_operation(p_state, p_apply);
    return array[v_from, kl_internal.lock_for_operation(p_to_state, p_apply, v_to_id is null)];
end;
$$;

-- Validate the moves. Returns the IDs of the objects that move, and their new addresses in the same
-- order. Raises: KL001, KL004, KL203.
create or replace function kl_internal.plan_moves(
    p_from_id     uuid,
    p_to_id       uuid,
    p_moves       json,
    out ids       bigint[],
    out addresses text[]
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_problem json;
begin
    perform
        kl_internal.require_addresses(array_agg(m.address order by m.no), '/moves/%s/address'),
        kl_internal.require_addresses(array_agg(m."to" order by m.no), '/moves/%s/to')
    from rows from (json_to_recordset(p_moves) as (address text, "to" text)) with ordinality
        as m (address, "to", no);

    with found as materialized (
        -- The source a.b means the single instance a.b if that exists (is_instance), and otherwise
        -- all instances, such as a.b[0].
        select
            m.no, m.address as source, m."to" as target, o.id, o.address, o.deposed, o.block,
            m."to" || substr(o.address, length(m.address) + 1) as new_address,
            bool_or(o.address = m.address) over (partition by m.no) as is_instance
        from rows from (json_to_recordset(p_moves) as (address text, "to" text)) with ordinality
            as m (address, "to", no)
        left join kl_internal.objects_below(
            p_from_id, array(select m.address from json_to_recordset(p_moves) as m (address text))
        ) as o on o.name = m.address
    ),
    moved as materialized (
        select f.*, b.mode, b.type, a.mode as new_mode, a.type as new_type
        from found as f
        left join kl_internal.blocks as b on b.state_id = p_from_id and b.digest = f.block
        left join lateral kl_internal.parse_address(f.new_address) as a on true
        where f.address = f.source or f.is_instance is not true
    ),
    problems as (
        select m.source, m.target, case
            when m.id is null then 'missing'
            when m.new_mode is null then 'both addresses must be of one kind: a whole resource, '
                'a whole module, or one instance of either'
            when (m.new_mode, m.new_type) <> (m.mode, m.type) then 'the types differ'
            when count(*) over (partition by m.id) > 1 then 'more than one move includes it'
            when count(*) over (partition by m.new_address, m.deposed) > 1
                then 'two objects would get that address'
        end as problem
        from moved as m
        union all
        select t.source, t.target, 'the destination already exists'
        from (
            select distinct
                m.source, m.target, m.is_instance,
                case when m.is_instance then m.new_address else m.target end as place
            from moved as m
            where m.id is not null
        ) as t
        join kl_internal.objects_below(
            p_to_id,
            array(select m.new_address from moved as m union select m.target from moved as m)
        ) as o on o.name = t.place
        where (
                o.address = t.place or not t.is_instance
                -- If neither address has a key, a whole resource moves, so any instance at the
                -- destination is a conflict: a.x cannot move to a.y if a.y[0] exists.
                or (t.source !~ '\]$' and t.target !~ '\]$')
            )
            and (
                t.source = t.target
                or o.id not in (select m.id from moved as m where m.id is not null)
            )
        union all
        -- Terraform cannot load a state that has one instance under two spellings of its key.
        select m.source, m.target, 'the destination already exists, with other escapes in its key'
        from moved as m
        join (
            select object.id, object.address
            from (
                select distinct kl_internal.config_path(m.new_address)
                from moved as m
                where m.target ~ '[^ -~]|\\'
            ) as block (config_path)
            cross join lateral kl_internal.instances_of(p_to_id, block.config_path) as instance
            cross join lateral kl_internal.object_of(p_to_id, instance.id) as object
        ) as o on kl_internal.ascii_address(o.address) = kl_internal.ascii_address(m.new_address)
        where o.address <> m.new_address
            and o.id not in (select m.id from moved as m where m.id is not null)
    )
    select
        array_agg(m.id), array_agg(m.new_address),
        (
            select to_json(p)
            from problems as p
            where p.problem is not null
            order by p.problem <> 'missing'
            limit 1
        )
    into ids, addresses, v_problem
    from moved as m;

    if v_problem ->> 'problem' = 'missing' then
        raise exception using
            errcode = 'KL203',
            message = format('the state does not have %s', v_problem ->> 'source'),
            detail = json_build_object('addresses', array[v_problem ->> 'source']);
    elsif v_problem is not null then
        raise exception using
            errcode = 'KL001',
            message = format(
                '%s cannot move to %s: %s', v_problem ->> 'source', v_problem ->> 'target',
                v_problem ->> 'problem'
            ),
            detail = json_build_object(
                'address', v_problem -> 'source', 'to', v_problem -> 'target'
            );
    end if;
end;
$$;
