-- Look up the rows of kl_internal.objects that a version opened (wrote) and closed (replaced or
-- removed), and the earlier version with which it is compared.

-- Return the row IDs of the objects that a version opened, except outputs.
create or replace function kl_internal.opened_ids(p_version kl_internal.state_versions)
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
set enable_sort = off  -- with ORDER BY, forces the index on version, whatever statistics say
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return array(
        select object.id
        from kl_internal.objects as object
        where object.state_id = p_version.state_id and not starts_with(object.address, 'output.')
            and object.opened_no between p_version.version_no and p_version.version_no
        order by object.opened_no
    );
end;
$$;

-- Return the IDs of the rows of version p_from_no that p_version no longer has, except outputs.
create or replace function kl_internal.closed_ids(
    p_version kl_internal.state_versions,
    p_from_no bigint
)
returns bigint[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
set enable_sort = off  -- with ORDER BY, forces the index on version, whatever statistics say
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return array(
        select object.id
        from kl_internal.objects as object
        where object.state_id = p_version.state_id and not starts_with(object.address, 'output.')
            and object.opened_no <= p_from_no
            and object.closed_no > p_from_no and object.closed_no <= p_version.version_no
        order by object.closed_no
    );
end;
$$;

-- Return the number of the version with which p_version is compared to find its changes: the
-- previous version, or 0 if there is none. Versions that a refresh of a mirrored state wrote are
-- skipped: each import undoes them, which would look like changes back and forth. Inlined.
create or replace function kl_internal.compared_version(p_version kl_internal.state_versions)
returns bigint
language sql stable
as $$
    select kl_internal.last_unmirrored(p_version.state_id, p_version.version_no - 1);
$$;

-- The number of the last version up to p_version_no that no refresh of a mirrored state wrote, or 0
-- if there is none.
create or replace function kl_internal.last_unmirrored(p_state_id uuid, p_version_no bigint)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- read backwards by index, whatever statistics say
as $$
declare
    v_changing_no bigint;
begin
    if (
        select version.is_mirror_refresh
        from kl_internal.version_of(p_state_id, p_version_no) as version
    ) is not true then
        return coalesce(p_version_no, 0);
    end if;
    select coalesce(max(version.version_no), 0) into v_changing_no
    from kl_internal.changing_versions as version
    where version.state_id = p_state_id and version.version_no < p_version_no
        and not version.is_mirror_refresh;
    -- That version is usually an import, and the mirror's refreshes follow it directly. But it may
    -- have repeats from before the state was mirrored.
    return (
        select version.version_no - 1
        from kl_internal.state_versions as version
        where version.state_id = p_state_id and version.version_no > v_changing_no
            and version.is_mirror_refresh
        order by version.version_no
        limit 1
    );
end;
$$;
