-- The common last step of state rm, state mv and rollback. The caller has inserted the new objects
-- into staged_objects, and passes the IDs of those to replace or delete as p_closed. A preview, or
-- dry run (p_apply is false), runs the same checks, but rolls back before it writes a version.

-- Returns {"preview", "committed_serial", "new_version_id"}. The last two are null if no version
-- was written. p_source: the kind of operation, such as 'move'.
-- p_preview: the fields that the caller adds to "preview", such as "objects" and "warnings".
-- p_head: the top-level fields of the state document that change as well.
-- p_slice: the slice that the command was run on.
-- p_arrivals: the moved or restored objects that may join a slice (slices/membership.sql), or null.
-- Raises: KL001, KL205, KL301, KL303.
create or replace function kl_internal.finish_operation(
    p_state    kl_internal.states,
    p_source   text,
    p_closed   bigint[],
    p_apply    boolean,
    p_preview  jsonb,
    p_head     kl_internal.document_head default null,
    p_slice    text default '',
    p_arrivals kl_internal.arrival[] default null
)
returns jsonb
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current   kl_internal.state_versions%rowtype := kl_internal.current_version(p_state.id);
    v_version   kl_internal.state_versions%rowtype;
    v_conflicts kl_internal.conflict[];
    v_changes   boolean := p_closed <> '{}' or exists (
        select from kl_internal.staged_objects as s where s.xact = pg_current_xact_id()
    );
    v_missing   text[];
    v_grown     kl_internal.paths;
    v_of_slices text[];
begin
    perform kl_internal.require_permanent_slice(p_state.id, p_slice);
    begin
        v_grown := kl_internal.claim_for_arrivals(p_state.id, p_arrivals);
        v_conflicts := kl_internal.operation_conflicts(p_state.id, p_closed, v_grown);
        if p_apply and cardinality(v_conflicts) > 0 then
            perform kl_internal.raise_conflict(v_conflicts);
        end if;
        v_of_slices := kl_internal.warn_of_new_owners(p_state, p_arrivals)
            || kl_internal.warn_of_owners(p_state.id, p_slice, p_preview);
        if p_source = 'move' and p_slice = '' then
            v_of_slices := v_of_slices || kl_internal.warn_of_kept_owners(p_arrivals, v_grown);
        end if;
        perform kl_internal.keep_shared(p_state.id);
        perform kl_internal.require_one_provider(p_state.id, p_closed);
        v_missing := kl_internal.missing_needs(p_state.id, p_closed);
        if not (p_apply and v_changes) then
            raise exception using errcode = 'KL999';
        end if;
        v_version := kl_internal.write_version(
            p_state.id,
            kl_internal.new_origin(p_source => p_source),
            p_closed, '{}', p_head
        );
        perform kl_internal.release_emptied(p_state.id, p_closed);
    exception
        -- KL999 is raised above only to roll back this block, for a preview or if there is nothing
        -- to write. The variables keep their values for the response.
        when sqlstate 'KL999' then
            perform kl_internal.clear_stage();
    end;
    return jsonb_build_object(
        'preview', jsonb_build_object(
            'operation', p_source, 'state', kl_internal.short_name(p_state),
            'base_serial', v_current.serial, 'base_version_id', v_current.id,
            'conflicts', kl_internal.list_conflicts(v_conflicts), 'touches_cloud_objects', false,
            'note', 'only the state changes; nothing in the cloud is created, changed or destroyed'
        ) || p_preview || jsonb_build_object(
            'warnings',
            to_jsonb(v_of_slices) || coalesce(p_preview -> 'warnings', '[]') || to_jsonb(v_missing)
        ),
        'committed_serial', v_version.serial, 'new_version_id', v_version.id
    );
end;
$$;

-- Return up to 100 conflicts with active locks and reservations, for a write of the objects with
-- the row IDs p_closed, the objects in staged_objects, and the address ranges p_other_paths.
create or replace function kl_internal.operation_conflicts(
    p_state_id    uuid,
    p_closed      bigint[],
    p_other_paths kl_internal.paths default '{}'
)
returns kl_internal.conflict[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_addresses text[] := array(
        select o.address
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.id = any (p_closed)
        union
        select s.address from kl_internal.staged_objects as s where s.xact = pg_current_xact_id()
    );
begin
    return array(
        select c
        from kl_internal.find_conflicts(
            p_state_id, '', p_other_paths + kl_internal.exact_paths(array(
                select kl_internal.address_path(a.address) from unnest(v_addresses) as a (address)
            )),
            kl_internal.shared_paths(v_addresses)
        ) as c
        where not c.waits  -- the operation is brief, so it ignores queued requests
        limit 100
    );
end;
$$;

-- Lock the state's row, and return the state. A preview needs only the permission state:read.
-- Raises: KL002, KL003.
create or replace function kl_internal.lock_for_operation(
    p_state  text,
    p_apply  boolean,
    p_create boolean default false
)
returns kl_internal.states
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state kl_internal.states%rowtype := kl_internal.lock_state_row(
        p_state, p_create, case when p_apply then 'state:write' else 'state:read' end
    );
begin
    perform kl_internal.native_version(v_state.id);
    return v_state;
end;
$$;

-- Return the row IDs of the current objects that depend on the resource block of an object in
-- p_ids, according to their stored dependencies. The objects p_ids themselves are left out.
create or replace function kl_internal.dependents_of(p_state_id uuid, p_ids bigint[])
returns bigint[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select o.id
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.closed_no is null and o.id not in (select unnest(p_ids))
            and o.dependencies in (
                select d.digest
                from kl_internal.dependency_sets as d
                cross join lateral unnest(d.config_paths) as p (path)
                where d.state_id = p_state_id and (p.path in (
                    select b.config_path
                    from kl_internal.objects as r
                    join kl_internal.blocks as b on b.state_id = r.state_id and b.digest = r.block
                    where r.state_id = p_state_id and r.id = any (p_ids)
                )) is true  -- IS TRUE keeps this a hashed subplan instead of a join
            )
    );
$$;

-- The addresses and deposed keys of objects, as a JSON array for a preview.
create or replace function kl_internal.list_objects(p_state_id uuid, p_ids bigint[])
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        jsonb_agg(
            jsonb_build_object('address', o.address, 'deposed_key', o.deposed) order by o.path
        ), '[]'
    )
    from kl_internal.objects as o
    where o.state_id = p_state_id and o.id = any (p_ids);
$$;

-- Return up to 20 warnings about resources that the objects in staged_objects depend on, but that
-- the state will lack after the write.
create or replace function kl_internal.missing_needs(p_state_id uuid, p_closed bigint[])
returns text[]
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select format(
            '%s depends on %s, which the state does not have', l.address,
            kl_internal.path_address(n.config_path)
        )
        from (
            select s.dependencies as digest, min(s.address) as address
            from kl_internal.staged_objects as s
            where s.xact = pg_current_xact_id()
            group by 1
        ) as l
        cross join lateral (
            select distinct n.config_path from kl_internal.list_needs(p_state_id, l.digest) as n
        ) as n
        where not exists (
                select
                from kl_internal.instances_of(p_state_id, n.config_path) as o
                where o.id not in (select unnest(p_closed))
            )
            and n.config_path not in (
                select kl_internal.config_path(o.address)
                from kl_internal.staged_objects as o
                where o.xact = pg_current_xact_id()
            )
        order by 1
        limit 20
    );
$$;
