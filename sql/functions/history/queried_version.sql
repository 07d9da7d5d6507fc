-- These functions resolve version references for queries. A query over all states must not fail
-- because one state lacks the requested version, so:
-- - Before its first version, a state counts as empty.
-- - If a state's contents at the requested time are unknown, it has no rows, and a warning names
--   it. This applies to pruned versions, and to history that was not imported from another backend.
--
-- A caller that cannot show a warning sets kl.exact_versions, and gets an error instead of the
-- empty state or the warning.
-- Functions that write or export a version call kl_internal.find_version, which raises that error
-- regardless of the setting.

-- Resolve p_version to a version number. Returns 0 for the empty state before the first version,
-- and null, with a warning, if the contents are unknown.
create or replace function kl_internal.queried_version(p_state kl_internal.states, p_version text)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no bigint;
begin
    if kl_internal.needs_exact_versions() then
        return kl_internal.find_version(p_state, p_version);
    end if;
    v_no := kl_internal.match_version(p_state, p_version);
    return case when kl_internal.knows_version(p_state, v_no) then v_no end;
end;
$$;

-- Like queried_version, but also check that the version is not encrypted. For an encrypted version,
-- return null with a warning if p_version is a time and kl.exact_versions is off, and raise KL002
-- in all other cases.
create or replace function kl_internal.queried_clear_version(
    p_state   kl_internal.states,
    p_version text
)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no constant bigint := kl_internal.queried_version(p_state, p_version);
begin
    if (select version.encrypted from kl_internal.version_of(p_state.id, v_no) as version) then
        if kl_internal.needs_exact_versions() or kl_internal.read_time(p_version) is null then
            return kl_internal.find_clear_version(p_state, p_version);
        end if;
        perform kl_internal.warn_of_omission(kl_internal.short_name(p_state), 'encrypted');
        return null;
    end if;
    return v_no;
end;
$$;

-- Whether the contents of version p_no are known. 0 stands for the time before the first version.
-- Unknown contents cause a warning. With kl.exact_versions, a pruned version raises KL202.
create or replace function kl_internal.knows_version(p_state kl_internal.states, p_no bigint)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_cause text;
begin
    if kl_internal.needs_exact_versions() then
        perform kl_internal.require_contents(p_state, p_no);
        return true;
    end if;
    select case
        when p_no = 0 then case when kl_internal.begins_midway(version) then 'unknown history' end
        when version.pruned then 'pruned'
    end
    into v_cause
    from kl_internal.version_of(p_state.id, greatest(p_no, 1)) as version;
    if v_cause is not null then
        perform kl_internal.warn_of_omission(kl_internal.short_name(p_state), v_cause);
    end if;
    return v_cause is null;
end;
$$;

-- Warn that a result leaves out a state. DETAIL lets a client combine the warnings that have the
-- same cause (pyengine/queries/user_sql/gaps.py).
create or replace function kl_internal.warn_of_omission(p_state_name text, p_cause text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise warning using
        errcode = '01KL1', detail = json_build_object('state', p_state_name, 'cause', p_cause),
        message = format('the result leaves out %s (%s)', p_state_name, p_cause);
end;
$$;

-- Whether the caller wants an error, instead of a warning, for an unavailable version. Inlined.
create or replace function kl_internal.needs_exact_versions()
returns boolean
language sql stable
as $$
    select coalesce(pg_catalog.current_setting('kl.exact_versions', true) = 'on', false);
$$;
