create or replace function kl.version_no(p_state text, p_version text default 'current')
returns bigint
language sql stable security definer
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_version <> 'previous' and kl_internal.read_time(p_version) is null
            then kl_internal.find_version(state, p_version)
        else nullif(kl_internal.queried_version(state, p_version), 0)
    end
    from kl_internal.find_state(p_state, 'state:view') as state;
$$;

comment on function kl.version_no(text, text) is
'Resolve a version reference to a version number.

p_version is one of:
- "current";
- "previous": the version before the last change;
- "@N": N versions before the current one;
- "vN": version number N;
- a number: the latest version with that Terraform serial;
- a version ID, or its first eight hexadecimal digits or more;
- a tag;
- a timestamp: the version that was current then.
For "previous", the consecutive versions that one run saved count as one change. If a run saved v5,
v7 and v8, and another saved v6, then "previous" is v6, so that a rollback keeps the other run''s
work. In a SQL query, "previous" and a timestamp return null instead of an error if they refer to a
pruned version or to the time before the first version; see kl.resources_at.
Raises: KL001, KL101, KL102, KL201, KL202, KL206.
Tags: analysts.';

-- Resolve a version reference (see kl.version_no) to its number, and check that the version exists
-- and is not pruned. Returns 0 for a state that has no version yet. Raises: KL001, KL202.
create or replace function kl_internal.find_version(p_state kl_internal.states, p_version text)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no constant bigint := kl_internal.match_version(p_state, p_version);
begin
    if v_no = 0 and p_state.version_no > 0 then
        perform kl_internal.refuse_version(p_state, p_version);
    end if;
    perform kl_internal.require_contents(p_state, v_no);
    return v_no;
end;
$$;

-- Resolve a version reference (see kl.version_no) to its number, even if the version is pruned.
-- Returns 0 if the reference points before the first version.
-- Raises: KL001 (several versions match), KL202.
create or replace function kl_internal.match_version(p_state kl_internal.states, p_version text)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_no   bigint;
    v_time timestamptz;
begin
    if p_state.version_no = 0 then
        return 0;  -- a slice can be read before its state has any version
    elsif p_version = 'current' then
        return p_state.version_no;
    elsif p_version = 'previous' then
        return kl_internal.version_before_change(p_state.id, p_state.version_no);
    elsif p_version ~ '^@\d{1,18}$' then
        return greatest(p_state.version_no - substr(p_version, 2)::bigint, 0);
    elsif p_version ~ '^v\d{1,18}$' then
        select version.version_no into v_no
        from kl_internal.version_of(p_state.id, substr(p_version, 2)::bigint) as version;
    elsif p_version ~ '^\d{1,20}$' then
        -- Repeats keep the serial.
        select kl_internal.last_repeat(p_state, max(version.version_no)) into v_no
        from kl_internal.changing_versions as version
        where version.state_id = p_state.id and version.serial = p_version::numeric;
    else
        select tag.version_no into v_no
        from kl_internal.version_tags as tag
        where tag.state_id = p_state.id and tag.tag = p_version;
        if v_no is null and p_version ~* '^[0-9a-f]{8}(-[0-9a-f-]{0,27})?$' then
            v_no := kl_internal.match_version_id(p_state, p_version);
        elsif v_no is null then
            v_time := kl_internal.read_time(p_version);
        end if;
    end if;
    if v_time is not null then
        return coalesce(kl_internal.version_at(p_state, v_time), 0);
    elsif v_no is null then
        perform kl_internal.refuse_version(p_state, p_version);
    end if;
    return v_no;
end;
$$;

-- The number of the version whose ID starts with p_prefix, which has eight hexadecimal digits or
-- more. Null if there is none. Raises: KL001 (several versions match).
create or replace function kl_internal.match_version_id(p_state kl_internal.states, p_prefix text)
returns bigint
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_lowest  constant uuid := rpad(left(p_prefix, 8), 32, '0');
    v_highest constant uuid := rpad(left(p_prefix, 8), 32, 'f');
    v_found   constant bigint[] := array(
        select version.version_no
        from (
            select version.state_id, version.version_no, version.id
            from kl_internal.state_versions as version
            where version.id between v_lowest and v_highest
            offset 0  -- keeps the planner from reading all versions of the state instead
        ) as version
        where version.state_id = p_state.id and starts_with(version.id::text, lower(p_prefix))
    );
begin
    if cardinality(v_found) > 1 then
        raise exception using
            errcode = 'KL001',
            detail = json_build_object('state', p_state.name, 'version', p_prefix),
            message = format(
                '%s versions have an id that starts with %s', cardinality(v_found), p_prefix
            );
    end if;
    return v_found[1];
end;
$$;

-- Raise KL202 for a version reference that matches no version.
create or replace function kl_internal.refuse_version(p_state kl_internal.states, p_version text)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    raise exception using
        errcode = 'KL202',
        message = format(
            'state "%s" has no version %s; use current, previous, @N, a serial, vN, '
                'a version id, a tag, or a time such as 2026-12-31 16:00',
            p_state.name, p_version
        ),
        detail = json_build_object('state', p_state.name, 'version', p_version);
end;
$$;

-- Raises: KL202 if kl prune has removed the contents of a version.
create or replace function kl_internal.require_contents(
    p_state      kl_internal.states,
    p_version_no bigint
)
returns void
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if (
        select v.pruned
        from kl_internal.state_versions as v
        where v.state_id = p_state.id and v.version_no = p_version_no
    ) then
        raise exception using
            errcode = 'KL202',
            message = format(
                'the contents of v%s of state "%s" were removed by kl prune', p_version_no,
                p_state.name
            ),
            detail = json_build_object('state', p_state.name, 'version_no', p_version_no);
    end if;
end;
$$;

-- The version that precedes the last change at or before p_version_no. Terraform saves several
-- times during one apply, so consecutive versions with the same run_id count as one change.
create or replace function kl_internal.version_before_change(p_state_id uuid, p_version_no bigint)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- read backwards by index, whatever statistics say
as $$
    select coalesce(max(earlier.version_no), 0)
    from (
        -- Find the last version that differs from its predecessor. This skips, for example, the
        -- versions of refreshes that found nothing.
        select c.version_no, c.run_id
        from kl_internal.changing_versions as c
        left join lateral kl_internal.version_of(c.state_id, c.version_no - 1) as b on true
        where c.state_id = p_state_id and c.version_no <= p_version_no
            and not kl_internal.changed_nothing(row(c.*), b)
        order by c.version_no desc
        limit 1
    ) as c
    cross join lateral (
        select v.version_no
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no < c.version_no
            and (c.run_id is null or v.run_id is distinct from c.run_id)
        order by v.version_no desc
        limit 1
    ) as earlier;
$$;

-- Parse an ISO 8601 time; null for any other string.
create or replace function kl_internal.read_time(p_text text)
returns timestamptz
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return case when p_text ~ '^\d{4}-\d\d-\d\d' then p_text::timestamptz end;
exception
    when invalid_datetime_format or datetime_field_overflow or invalid_parameter_value then
        return null;
end;
$$;
