create or replace function kl.rollback_state(
    p_state     text,
    p_to        text,
    p_addresses text[] default null,
    p_apply     boolean default false,
    p_slice     text default ''
)
returns json
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state   kl_internal.states%rowtype := kl_internal.lock_for_operation(p_state, p_apply);
    v_paths   kl_internal.paths := '{(,)}';
    v_head    kl_internal.document_head;
    v_version kl_internal.state_versions%rowtype;
    v_closed  bigint[];
    v_opened  bigint[];
    v_objects jsonb;
    v_actions text[];
    v_missing text[];
begin
    select v.* into v_version
    from kl_internal.state_versions as v
    where v.state_id = v_state.id and v.version_no = kl_internal.find_version(v_state, p_to);
    perform kl_internal.refuse_encrypted(v_version);
    if p_addresses is null then
        v_head.rest := (
            select v.rest
            from kl_internal.state_versions as v
            where v.state_id = v_state.id and v.version_no = v_version.rest_no
        );
    else
        perform kl_internal.require_addresses(p_addresses, '/addresses/%s');
        v_paths := kl_internal.paths_below(p_addresses);
    end if;

    -- Compare the current objects (o) with those of the target version (t). v_closed gets the IDs
    -- of the current rows to replace or remove, and v_opened the IDs of the old rows to restore.
    with changes as materialized (
        select
            o.id, coalesce(o.path, t.path) as path, coalesce(o.address, t.address) as address,
            coalesce(o.deposed, t.deposed) as deposed, t.id as old_id,
            case
                when t.id is null then 'remove'
                when o.id is null then 'restore'
                when o.digest = t.digest then 'no-op'
                else 'replace'
            end as action
        from kl_internal.open_objects(v_state.id, v_paths) as o
        full join kl_internal.objects_at(
            v_state.id, v_version.version_no, v_paths
        ) as t on t.path = o.path
    )
    select
        coalesce(array_agg(c.id) filter (where c.action in ('replace', 'remove')), '{}'),
        coalesce(array_agg(c.old_id) filter (where c.action in ('replace', 'restore')), '{}'),
        coalesce(
            jsonb_agg(
                jsonb_build_object(
                    'address', c.address, 'deposed_key', c.deposed, 'action', c.action
                )
                order by c.path
            ) filter (where c.action <> 'no-op' or p_addresses is not null), '[]'
        ),
        coalesce(array_agg(distinct c.action), '{no-op}'),
        array(
            select a.address
            from unnest(p_addresses) as a (address)
            where not exists (
                select
                from changes as f
                where f.path <@ kl_internal.range_below(kl_internal.address_path(a.address))
            )
        )
    into v_closed, v_opened, v_objects, v_actions, v_missing
    from changes as c;
    if v_missing <> '{}' then
        raise exception using
            errcode = 'KL203', detail = json_build_object('addresses', v_missing),
            message = format('%s is neither in the state nor in version %s', v_missing[1], p_to);
    end if;

    perform kl_internal.stage_restored(v_state.id, v_opened, p_to);
    if p_addresses is not null then
        perform kl_internal.refuse_half_of_move(v_state, v_paths, v_opened);
    end if;
    return kl_internal.finish_operation(
        v_state, 'rollback', v_closed, p_apply, jsonb_build_object(
            'address', case when cardinality(p_addresses) = 1 then p_addresses[1] end,
            'objects', v_objects,
            'action', case when cardinality(v_actions) = 1 then v_actions[1] else 'replace' end,
            'to_serial', v_version.serial, 'to_version_id', v_version.id,
            'warnings', kl_internal.rollback_warnings(
                v_state, v_version.version_no, v_paths, v_opened, v_closed, p_apply
            ),
            'dependents', kl_internal.list_objects(
                v_state.id, kl_internal.dependents_of(v_state.id, v_closed)
            )
        ), v_head, p_slice, kl_internal.restored_arrivals(v_state.id, v_opened)
    );
end;
$$;

comment on function kl.rollback_state(text, text, text[], boolean, text) is
'Roll a state, or some of its resources, back to an earlier version. Real infrastructure is not
changed.

p_to: a version, in any form that kl.version_no accepts. p_addresses: instances, resources, modules
or outputs; null means the whole state with its outputs. The result is one new version. If nothing
differs, no version is written, and committed_serial is null. Without p_apply this is a dry run, and
the permission state:read is enough. An object cannot be restored if kl.scrub_state replaced a
string in it, or if it has moved to an address outside p_addresses. To undo one change and keep
later ones, run kl rollback -undo.
p_slice: the caller''s slice. A warning names the affected objects that belong to other slices.
Locks: state row. Raises: KL001, KL002, KL003, KL004, KL101, KL102, KL201, KL202, KL203, KL205,
KL206, KL301, KL303.
Tags: public.';
