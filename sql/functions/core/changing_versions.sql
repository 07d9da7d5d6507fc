-- A refresh writes a version even if it finds nothing, so most versions of an old state only repeat
-- the version before them. The others are the *changing versions*. They have their own index, and
-- readers use it to skip the repeats.
--
-- A repeat has the objects, the top-level fields and the serial of its predecessor, and no earlier
-- date. So each changing version begins a series of versions with the same contents, whose dates
-- never decrease. The converse does not hold: a changing version may have changed nothing.

create or replace view kl_internal.changing_versions as
select version.*
from kl_internal.state_versions as version
where version.source <> 'refresh' or version.is_changing_refresh;  -- state_versions_changing_idx

-- Whether p_version has the same objects and top-level fields as the earlier version p_base, apart
-- from the serial and the lineage. False if p_base is null. Pass a row of changing_versions as
-- row(version.*), because a view has its own row type. Inlined.
create or replace function kl_internal.changed_nothing(
    p_version kl_internal.state_versions,
    p_base    kl_internal.state_versions
)
returns boolean
language sql immutable parallel safe
as $$
    select
        (p_version.digest, p_version.rest_no) is not distinct from (p_base.digest, p_base.rest_no);
$$;

-- Whether the refresh p_version is more than a repeat of the version before it, p_base, which is
-- null for the first version. Inlined.
create or replace function kl_internal.differs_from_base(
    p_version kl_internal.state_versions,
    p_base    kl_internal.state_versions
)
returns boolean
language sql immutable
as $$
    select
        not kl_internal.changed_nothing(p_version, p_base)
        or (p_version.serial, p_version.lineage) is distinct from (p_base.serial, p_base.lineage)
        -- The first version after a mirror's refreshes lists their changes (compared_version).
        or (p_base.is_mirror_refresh and not p_version.is_mirror_refresh)
        or p_version.created_at < p_base.created_at;  -- the clock was set back
$$;

-- The changing versions among the version numbers p_versions. Inlined.
create or replace function kl_internal.changing_versions_in(
    p_state_id uuid,
    p_versions int8multirange
)
returns setof kl_internal.changing_versions
language sql stable
as $$
    select version.*
    from pg_catalog.unnest(p_versions) as span (versions)
    cross join lateral (
        select version.*
        from kl_internal.changing_versions as version
        where version.state_id = p_state_id
            and version.version_no >= pg_catalog.lower(span.versions)
            and version.version_no < coalesce(pg_catalog.upper(span.versions), 9223372036854775807)
        offset 0  -- forces an index lookup, whatever the row estimates
    ) as version;
$$;

-- The number of the last version that repeats the changing version p_version_no, or p_version_no
-- itself if none does. Null if p_version_no is null.
create or replace function kl_internal.last_repeat(p_state kl_internal.states, p_version_no bigint)
returns bigint
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- read by index, whatever statistics say
as $$
begin
    return least(p_state.version_no, (
        select version.version_no - 1
        from kl_internal.changing_versions as version
        where version.state_id = p_state.id and version.version_no > p_version_no
        order by version.version_no
        limit 1
    ));
end;
$$;

-- The number of the version that was current at p_time: the highest with that date or an earlier
-- one. Null if there is none.
create or replace function kl_internal.version_at(p_state kl_internal.states, p_time timestamptz)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- read backwards by index, whatever statistics say
as $$
declare
    v_low    bigint := (
        select version.version_no
        from kl_internal.changing_versions as version
        where version.state_id = p_state.id and version.version_no <= p_state.version_no
            and version.created_at <= p_time
        order by version.version_no desc
        limit 1
    );
    v_high   bigint := kl_internal.last_repeat(p_state, v_low);
    v_middle bigint;
begin
    -- Bisect the repeats of that version.
    while v_low < v_high loop
        v_middle := (v_low + v_high + 1) / 2;
        if (
            select version.created_at <= p_time
            from kl_internal.version_of(p_state.id, v_middle) as version
        ) then
            v_low := v_middle;
        else
            v_high := v_middle - 1;
        end if;
    end loop;
    return v_low;
end;
$$;
