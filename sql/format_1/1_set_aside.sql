-- Step 1 of the upgrade from format 1 (pyengine/install/format_1.py): check that it can run, and
-- move the old tables to schema kl_format_1, where the old functions can still render documents.

-- Wait for the transactions of old servers, and block new ones.
do $$ begin
    execute (
        select format('lock table %s', string_agg(c.oid::regclass::text, ', ' order by c.oid))
        from pg_class as c
        where c.relnamespace = 'kl_internal'::regnamespace and c.relkind = 'r'
    );
end $$;

do $$
declare
    v_ours  constant text[] := '{kl,kl_internal,kl_gist}';
    v_found text;
begin
    -- DROP SCHEMA CASCADE would silently drop these.
    select string_agg(distinct regexp_replace(f.name, '^rule _RETURN on ', ''), ', ') into v_found
    from (
        select pg_describe_object(d.classid, d.objid, d.objsubid)
        from pg_depend as d
        cross join pg_identify_object(d.classid, d.objid, 0) as o
        where d.deptype = 'n' and d.classid <> all ('{pg_amop,pg_amproc,pg_cast}'::regclass[])
            and (pg_identify_object(d.refclassid, d.refobjid, 0)).schema = any (v_ours)
            and coalesce(
                o.schema, (pg_identify_object_as_address(d.classid, d.objid, 0)).object_names[1]
            ) <> all (v_ours)
        union all
        select pg_describe_object(o.catalog, o.id, 0)
        from (
            select c.tableoid, c.oid, c.relnamespace, c.relowner from pg_class as c
            union all
            select p.tableoid, p.oid, p.pronamespace, p.proowner from pg_proc as p
        ) as o (catalog, id, schema, owner)
        where o.schema in ('kl'::regnamespace, 'kl_internal'::regnamespace)
            and o.owner <> 'kl_owner'::regrole
    ) as f (name);
    if v_found is not null then
        raise exception using
            errcode = 'dependent_objects_still_exist',
            message = 'other objects depend on the old schema. Drop them, run kld migrate, and'
                ' create them again: ' || v_found;
    end if;

    select string_agg(distinct format('%s on state "%s"', r.apply_id, s.name), ', ') into v_found
    from kl_internal.resource_reservations as r
    join kl_internal.states as s on s.id = r.state_id
    where r.expires_at > clock_timestamp();
    if v_found is not null then
        raise exception using
            errcode = 'object_in_use',
            message = 'apply runs hold reservations. Wait until they finish or their leases'
                ' expire, or abort them: ' || v_found;
    end if;
end $$;

create table kl_internal.warnings (state_id uuid not null, message text not null);

-- The hash of a version covers its date as text, in the DateStyle of the session that wrote it.
alter function kl_internal.version_hash rename to version_hash_in_session;

create function kl_internal.version_hash(p_version kl_internal.state_versions)
returns bigint
language plpgsql volatile
set datestyle = 'ISO'  -- also restores the caller's setting
as $$
declare
    v_style text;
begin
    foreach v_style in array
        array['German', 'SQL, DMY', 'SQL, MDY', 'Postgres, DMY', 'Postgres, MDY']
    loop
        exit when kl_internal.version_hash_in_session(p_version) = p_version.row_hash;
        perform set_config('datestyle', v_style, true);
    end loop;
    return kl_internal.version_hash_in_session(p_version);
end;
$$;

-- The upgrade computes new digests, so this is the last chance to detect corruption.
do $$
declare
    v_state  record;
    v_cursor jsonb;
    v_damage jsonb;
begin
    for v_state in
        select s.state_id, s.name from kl.list_states() as s
    loop
        loop
            select v.next_cursor, v.damage into v_cursor, v_damage
            from kl.verify_state(v_state.name, v_cursor) as v;
            insert into kl_internal.warnings (state_id, message)
            select v_state.state_id, format(
                'state "%s" was corrupt before the upgrade: %s', v_state.name,
                concat_ws(': ', 'v' || d.from_version_no, d.address, d.problem)
            )
            from jsonb_to_recordset(v_damage)
                as d (from_version_no bigint, address text, problem text);
            exit when v_cursor is null;
        end loop;
    end loop;
end $$;

with renamed as (
    update kl_internal.states as s
    set name = left(s.name, 503) || '-' || left(s.id::text, 8)
    where s.name like '%/lock' and s.current_version_no > 0
    returning s.id, s.name
)
insert into kl_internal.warnings (state_id, message)
select r.id, format('a state name cannot end in /lock; the state is now "%s"', r.name)
from renamed as r;

drop schema kl cascade;
alter schema kl_internal rename to kl_format_1;

-- Function bodies are text, and still name the old schema.
do $$
declare
    v_definition text;
begin
    for v_definition in
        select pg_get_functiondef(p.oid)
        from pg_proc as p
        where p.pronamespace = 'kl_format_1'::regnamespace
    loop
        execute replace(v_definition, 'kl_internal.', 'kl_format_1.');
    end loop;
end $$;
