-- The rule: a run may write only the instances that it has reserved, and its changes must not be
-- based on outdated values. The base is the version that the run has read. If no other client has
-- written since the base, the reservation is enough. If another client has written, a commit of a
-- whole document (commit_snapshot.sql) is refused, and a commit of single instances
-- (commit_delta.sql) must meet two more conditions:
--
-- 1. The others have changed nothing that the run has reserved, for writing or for reading.
-- 2. The run has reserved the old and new dependencies of the objects that it writes or deletes,
--    even if no client has changed them. Otherwise two runs could each act on what the other is
--    changing. kl state edit is exempt, because a manual edit computes nothing from dependencies.
--
-- Example: web depends on vpc. A run reads serial 7, another client writes serial 8, and then the
-- run commits web.
--
--     the run has reserved  serial 8 changed  result
--     web, vpc              db                accepted
--     web, vpc              vpc               refused by 1; vpc changed before it was reserved
--     web                   db                refused by 2

-- Return the current version, after checking that Kilolock can build the next one itself, as it
-- does for a commit or a move. Terraform's uploads do not need this check.
-- Raises: KL002 (the state is encrypted), KL003 (the serial cannot be incremented).
create or replace function kl_internal.native_version(p_state_id uuid)
returns kl_internal.state_versions
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_current kl_internal.state_versions%rowtype := kl_internal.current_version(p_state_id);
begin
    perform kl_internal.refuse_encrypted(v_current);
    if v_current.serial >= 18446744073709551615 then
        raise exception using
            errcode = 'KL003', detail = json_build_object('current_serial', v_current.serial),
            message = 'the state has the highest serial that Terraform can read';
    end if;
    return v_current;
end;
$$;

-- Return the run's row of the table reservations, after checking that it is unexpired and covers
-- all of p_addresses for writing.
-- Raises: KL301 (another client has reserved one), KL305, KL306.
create or replace function kl_internal.require_reserved(
    p_run       kl_internal.apply_runs,
    p_addresses text[]
)
returns kl_internal.reservations
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_held      kl_internal.reservations%rowtype;
    v_lost      text[];
    v_conflicts kl_internal.conflict[];
begin
    if p_run.status <> 'expired' then
        perform kl_internal.require_running(p_run);
    end if;
    select held.* into v_held
    from kl_internal.reservations as held
    where held.state_id = p_run.state_id and held.holder = p_run.id::text and not held.waits
        and held.expires_at > clock_timestamp();
    v_held.writes := v_held.writes + '{}';  -- adding '{}' decompresses it once, not per address
    v_lost := array(
        select written.address
        from unnest(p_addresses) as written (address)
        where (v_held.writes @> kl_internal.address_path(written.address)) is not true
            -- Also accept an address whose whole block is reserved. A write reservation of
            -- module.m.x.y covers module.m["new"].x.y, although that module instance was not stored
            -- when the reservation was made.
            and not exists (
                select
                from unnest(kl_internal.shared_paths(array[written.address])) as shared (range)
                where v_held.writes @> shared.range
            )
    );
    if v_held.holder is not null and v_lost = '{}' then
        return v_held;
    end if;

    -- The commit is refused. Say whether another client holds the addresses now.
    v_conflicts := array(
        select conflict
        from kl_internal.find_conflicts(
            p_run.state_id, p_run.id::text, kl_internal.paths_below(v_lost), '{}'
        ) as conflict
        where not conflict.waits
        limit 100
    );
    raise exception using
        errcode = case when cardinality(v_conflicts) = 0 then 'KL305' else 'KL301' end,
        message = case
            when cardinality(v_conflicts) > 0 then
                'the run has not reserved all addresses that it writes: '
                    || kl_internal.describe_conflict(v_conflicts[1])
            when v_held.holder is null
                then 'the lease of the run has expired, or the run has no reservation'
            else format('the run has not reserved %s', v_lost[1])
        end,
        detail = json_build_object(
            'addresses', v_lost[:100], 'conflicts', kl_internal.list_conflicts(v_conflicts)
        );
end;
$$;

-- The base version of a client's request, by ID or else by serial. If several versions have that
-- serial, use the earliest, so that no later change is missed. Raises: KL001, KL202, KL302.
create or replace function kl_internal.find_base(
    p_current    kl_internal.state_versions,
    p_serial     numeric,
    p_version_id uuid
)
returns kl_internal.state_versions
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_base kl_internal.state_versions%rowtype;
begin
    if p_version_id is null and p_serial is null then
        raise exception using
            errcode = 'KL001', message = 'base_serial or version_id is needed',
            detail = json_build_object('pointer', '/base_serial');
    elsif p_version_id is not null then
        select version.* into v_base
        from kl_internal.state_versions as version
        where version.state_id = p_current.state_id and version.id = p_version_id;
    else
        select version.* into v_base
        from kl_internal.state_versions as version
        where version.state_id = p_current.state_id and version.serial = p_serial
            and version.lineage = p_current.lineage
        order by version.version_no
        limit 1;
    end if;
    if found and not exists (
        -- Refuse the base if it or a later version was pruned from the history, because the changes
        -- since the base are then unknown.
        select
        from kl_internal.state_versions as version
        where version.state_id = v_base.state_id and version.version_no >= v_base.version_no
            and version.pruned
    ) then
        return v_base;
    end if;
    raise exception using
        errcode = case when p_version_id is null then 'KL302' else 'KL202' end,
        message = format(
            'the state has no version with %s; its serial is %s',
            coalesce('id ' || p_version_id, 'serial ' || p_serial), p_current.serial
        ),
        detail = json_build_object('current_serial', p_current.serial, 'base_serial', p_serial);
end;
$$;

-- Check that the commit is meant for this state. Another state could have the same serial, so the
-- client must send the lineage or a version ID. Raises: KL001, KL302.
create or replace function kl_internal.require_lineage(
    p_current    kl_internal.state_versions,
    p_lineage    text,
    p_version_id uuid
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_lineage is null and p_version_id is null then
        raise exception using
            errcode = 'KL001', message = 'lineage or version_id is needed',
            detail = json_build_object('pointer', '/delta/lineage');
    elsif p_lineage <> p_current.lineage then
        raise exception using
            errcode = 'KL302',
            message = format(
                'the state has lineage "%s", the commit "%s"; check the name of the state',
                p_current.lineage, p_lineage
            ),
            detail = json_build_object(
                'current_serial', p_current.serial, 'current_lineage', p_current.lineage
            );
    end if;
end;
$$;

-- If other clients have written since p_base, check that they changed nothing in the run's
-- reservation p_held, and that p_held covers the dependencies of the committed objects (conditions
-- 1 and 2). p_is_edit: skip the second check.
-- p_closed: the IDs of the rows in objects that the commit replaces or deletes. Raises: KL302.
create or replace function kl_internal.require_unchanged(
    p_base    kl_internal.state_versions,
    p_current kl_internal.state_versions,
    p_held    kl_internal.reservations,
    p_closed  bigint[],
    p_is_edit boolean
)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_reserved kl_internal.paths := p_held.writes + p_held.reads;
    v_others   bigint[] := kl_internal.versions_by_others(p_base, p_held.holder::uuid);
    v_stale    text[];
begin
    if v_others = '{}' then
        return;
    end if;
    -- The commit's dependency lists are still in the table staged_lists. Move them to
    -- dependency_sets now, because list_needs reads only that table.
    perform kl_internal.keep_shared(p_base.state_id);
    v_stale := array(
        -- Condition 1. Outputs are not reserved, so change_outputs checks them separately.
        with changed_by_others as (
            select object.address
            from kl_internal.touched_objects(p_base.state_id, v_others) as object
            where v_reserved @> object.path and not starts_with(object.address, 'output.')
        ),
        -- The dependency lists of the objects, both after and before the commit.
        lists (digest) as (
            select staged.dependencies
            from kl_internal.staged_objects as staged
            where staged.xact = pg_current_xact_id()
            union
            select object.dependencies
            from kl_internal.objects as object
            where object.state_id = p_base.state_id and object.id = any (p_closed)
        ),
        unreserved_dependencies as (
            select object.address
            from lists as list
            cross join lateral kl_internal.list_needs(p_base.state_id, list.digest) as need
            cross join lateral kl_internal.instances_of(
                p_base.state_id, need.config_path, p_since => p_base.version_no
            ) as object
            where (need.path is null or need.path = object.path) and not v_reserved @> object.path
                and p_is_edit is not true
        )
        table changed_by_others union table unreserved_dependencies
    );
    if v_stale <> '{}' then
        perform kl_internal.raise_stale(p_base, p_current, v_stale);
    end if;
end;
$$;

-- Return the numbers of the versions after p_base that the run p_apply_id did not write.
create or replace function kl_internal.versions_by_others(
    p_base     kl_internal.state_versions,
    p_apply_id uuid
)
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select version.version_no
        from kl_internal.state_versions as version
        where version.state_id = p_base.state_id and version.version_no > p_base.version_no
            and version.run_id is distinct from p_apply_id::text
    );
end;
$$;

-- The objects that the versions numbered p_versions wrote or removed. Inlined.
create or replace function kl_internal.touched_objects(p_state_id uuid, p_versions bigint[])
returns table (address text, path text)
language sql stable
as $$
    select object.address, object.path
    from unnest(p_versions) as version (version_no)
    cross join lateral (
        select object.address, object.path
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.opened_no = version.version_no
        union all
        select object.address, object.path
        from kl_internal.objects as object
        where object.state_id = p_state_id and object.closed_no = version.version_no
        offset 0  -- forces index lookups for each version, whatever the row estimates
    ) as object;
$$;

create or replace function kl_internal.raise_stale(
    p_base      kl_internal.state_versions,
    p_current   kl_internal.state_versions,
    p_addresses text[]
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL302',
        message = format(
            'another client has written since serial %s, which is too old%s; read the state and '
                'plan again',
            p_base.serial, ' for ' || p_addresses[1]
        ),
        detail = json_build_object(
            'current_serial', p_current.serial, 'base_serial', p_base.serial,
            'addresses', p_addresses[:1000]
        );
end;
$$;
