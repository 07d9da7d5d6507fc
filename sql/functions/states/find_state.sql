-- Return the row of the state named p_state, and check that the caller has p_permission for it.
-- state:view gives no access to secrets, so a calling function may pass it only if its own result
-- contains none. p_slice is the slice that the caller wants to use, or '' for the whole state. A
-- state that has no version yet is found only if it has the slice p_slice, or any slice if p_slice
-- is null.
create or replace function kl_internal.find_state(
    p_state      text,
    p_permission text,
    p_slice      text default ''
)
returns kl_internal.states
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, p_permission, p_slice);
    v_state kl_internal.states%rowtype;
begin
    select s.* into v_state
    from kl_internal.states as s
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.deleted_at is null and (s.version_no > 0 or exists (
            select from kl_internal.slices as c
            where c.state_id = s.id and c.name = coalesce(p_slice, c.name)
        ));
    if not found then
        raise exception using
            errcode = 'KL201', message = format('state "%s" not found', p_state),
            detail = json_build_object('state', p_state);
    end if;
    return v_state;
end;
$$;

-- Return the existing state of this name, if any, and then the deleted ones, newest first.
create or replace function kl_internal.find_with_deleted(p_state text, p_permission text)
returns setof kl_internal.states
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, p_permission);
begin
    return query
    select s.*
    from kl_internal.states as s
    where s.environment_id = v_place.environment_id and s.name = v_place.name
        and s.version_no > 0
    order by s.deleted_at desc;  -- null is first
    if not found then
        perform kl_internal.find_state(p_state, p_permission);  -- raises "not found"
    end if;
end;
$$;

-- Find a state and lock its row until the end of the transaction. This lock serializes writers.
-- p_create: create the state if the name is new. Its version_no is 0 until the first write.
create or replace function kl_internal.lock_state_row(
    p_state      text,
    p_create     boolean default false,
    p_permission text default 'state:write',
    p_slice      text default ''
)
returns kl_internal.states
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_place record := kl_internal.find_place(p_state, p_permission, p_slice);
    v_state kl_internal.states%rowtype;
begin
    loop
        if p_create then
            insert into kl_internal.states (environment_id, name)
            values (v_place.environment_id, v_place.name)
            on conflict (environment_id, name) where deleted_at is null do nothing;
        end if;
        select s.* into v_state
        from kl_internal.states as s
        where s.environment_id = v_place.environment_id and s.name = v_place.name
            and s.deleted_at is null and (p_create or s.version_no > 0)
        for update;
        -- With p_create, a missing row means that the state was deleted concurrently, so retry.
        exit when found or not p_create;
    end loop;
    if not found then
        raise exception using
            errcode = 'KL201', message = format('state "%s" not found', p_state),
            detail = json_build_object('state', p_state);
    end if;
    return v_state;
end;
$$;

-- Resolve NAME or ws_.../env_.../NAME to an environment and a name in it, and check that the caller
-- has p_permission there. The state need not exist. Unless the permission is only for reading, also
-- keep the environment from moving to another database until the transaction ends.
-- - p_slice: also accept a grant that is limited to this slice.
-- - p_any_slice: also accept a grant that is limited to any slice.
-- - slice: null if the permission covers the whole state, or else a slice that the caller may use.
-- "finish" is the internal permission that an expired token keeps to complete its apply.
-- Raises: KL001, KL002, KL101, KL102, KL206, KL310.
create or replace function kl_internal.find_place(
    p_state            text,
    p_permission       text,
    p_slice            text default '',
    p_any_slice        boolean default false,
    out environment_id uuid,
    out name           text,
    out slice          text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants   kl_internal.access_grant[] := kl_internal.require_permission(case
        when p_permission = 'outputs:read' and kl_internal.is_expired() then 'finish'
        else p_permission
    end, p_slice => p_slice, p_any_slice => p_any_slice);
    v_parts    text[] := string_to_array(p_state, '/');
    v_database text;
begin
    name := kl.unqualified_name(p_state);
    if coalesce(length(name), 0) not between 1 and 512 or name ~ '[\x01-\x1f\x7f]'
        or '/' || name || '/' ~ '/(\.{0,2})/'
    then
        raise exception using
            errcode = 'KL001', detail = json_build_object('state', p_state),
            message = 'invalid state name: use 1 to 512 characters, with no control characters and '
                'no empty, "." or ".." part between slashes';
    end if;

    if name like '%/lock' then
        -- Refuse the suffix of the HTTP lock endpoint. If "prod/lock" were a valid name, a client
        -- could lock that separate state by mistake, and "prod" would stay unprotected.
        raise exception using
            errcode = 'KL001', detail = json_build_object('state', p_state),
            message = format(
                'only lock_address and unlock_address may end with /lock; the state is at '
                    '/v1/states/%s', left(p_state, -length('/lock'))
            );
    end if;

    select e.id, e.database into environment_id, v_database
    from kl_internal.environments as e
    join kl_internal.workspaces as w on w.id = e.workspace_id
    where case
        when find_place.name = p_state then e.is_default
        else e.public_id = v_parts[2] and w.public_id = v_parts[1]
    end;
    if not found and kl_internal.is_sent_here() then
        -- If the environment has just moved instead, the server notices that (store/places.py).
        perform kl_internal.refuse_here(
            format(
                'the environment of state "%s" is not in this database, and no call can combine the'
                    ' states of two', p_state
            ),
            p_is_permanent => true
        );
    elsif not found then
        raise exception using
            errcode = 'KL206', detail = json_build_object('state', p_state),
            message = format('environment "%s/%s" not found', v_parts[1], v_parts[2]);
    end if;

    slice := kl_internal.require_grant(v_grants, environment_id, name, v_database, p_permission);
    if v_grants[1].permissions = '{finish}' then
        perform kl_internal.require_locked_state(environment_id, name, p_permission);
    end if;
    if p_permission not in ('state:view', 'state:read', 'outputs:read') then
        perform kl_internal.keep_environment(environment_id);
    end if;
end;
$$;

-- Check that one of p_grants covers the state p_name. Return null if a grant covers the whole
-- state, or else the name of a slice that a grant covers. p_database is null unless the environment
-- is in another database. p_permission is used only in the error. Raises: KL102, KL310.
create or replace function kl_internal.require_grant(
    p_grants         kl_internal.access_grant[],
    p_environment_id uuid,
    p_name           text,
    p_database       text,
    p_permission     text
)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_principal text := p_grants[1].principal;
    v_grant     kl_internal.access_grant;
    v_slice     text;
    v_missing   text;
begin
    foreach v_grant in array p_grants loop
        continue when not kl_internal.covers_state(v_grant, p_environment_id, p_name);
        perform kl_internal.require_here(p_database);
        if v_grant.slice is null then
            return null;
        elsif kl_internal.has_permanent_slice(p_environment_id, p_name, v_grant.slice) then
            v_slice := v_grant.slice;
        else
            v_missing := v_grant.slice;
        end if;
    end loop;
    if v_slice is not null then
        return v_slice;
    elsif v_missing is not null then
        raise exception using
            errcode = 'KL102',
            message = format(
                '%s may use only states that have the slice "%s"',
                kl_internal.caller_name(), v_missing
            ),
            detail = json_build_object('principal', v_principal, 'slice', v_missing);
    end if;
    -- Raise the same error whether or not the state exists, so that it does not reveal which do.
    -- The internal permission "finish" is reported as state:write, which includes it.
    p_permission := case p_permission when 'finish' then 'state:write' else p_permission end;
    raise exception using
        errcode = 'KL102',
        message = format(
            '%s may not use this state: it lacks the permission %s there',
            kl_internal.caller_name(), p_permission
        ),
        detail = json_build_object('permission', p_permission, 'principal', v_principal);
end;
$$;

-- The states that the caller may read, without the deleted ones. All views of current data start
-- from here. version_no is 0 for a name that was locked but never written.
create or replace view kl_internal.visible_states as
select state.* from kl_internal.permitted_states as state where state.deleted_at is null;

-- The states that the caller may read, including deleted ones, for the history views. The
-- subqueries run once per query. The conditions are wrapped in "case ... end is not null", which
-- the planner assumes to keep nearly all rows. For the bare conditions, it would expect one state
-- and choose nested loops.
create or replace view kl_internal.permitted_states as
select s.*
from kl_internal.states as s
where exists (select from kl_internal.readable_places() as r) and case
    when kl_internal.ended_name(s.name) ^@ any (
        (select r.prefixes from kl_internal.readable_places() as r)::text[]
    ) or (s.environment_id || kl_internal.ended_name(s.name)) ^@ any (
        (select r.placed_prefixes from kl_internal.readable_places() as r)::text[]
    )
    then true
end is not null;

-- The prefixes of the state names that the caller may read: one row, or none if it may read
-- nothing. The entries of prefixes apply in every environment. Each entry of placed_prefixes is the
-- ID of one environment, followed by a prefix that applies there.
create or replace function kl_internal.readable_places()
returns table (prefixes text[], placed_prefixes text[])
language plpgsql stable rows 1 security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_grants kl_internal.access_grant[] := kl_internal.unexpired_grants();
begin
    if not exists (select from unnest(v_grants) as g where g.slice is null) then
        perform kl_internal.refuse_slice_token(v_grants[1].principal, v_grants[1].slice);
    end if;
    return query
    select
        coalesce(array_agg(p.prefix) filter (where g.environment_ids is null), '{}'),
        coalesce(array_agg(e.id || p.prefix) filter (where e.id is not null), '{}')
    from unnest(v_grants) as g
    cross join coalesce(g.state_prefix, '') as p (prefix)
    left join lateral unnest(g.environment_ids) as e (id) on true
    where g.slice is null and kl_internal.includes(g.permissions, 'state:view')
    having count(*) > 0;
end;
$$;
