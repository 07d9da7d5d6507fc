create or replace function kl.object_users(
    p_state      text,
    p_addresses  text[] default null,
    p_same_state boolean default false
)
returns table (used_address text, relation text, state_name text, address text, attribute text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_local       constant text := current_setting('kl.local', true);
    v_state_id    uuid;
    v_identifiers text[];
begin
    perform kl_internal.skip_unreachable_databases();
    v_state_id := kl_internal.searched_state_id(p_state);
    v_identifiers := array(
        select distinct i.identifier
        from kl.resource_identifiers as i
        where i.state_id = v_state_id and i.role <> 'mention'
            and (p_addresses is null or i.address = any (p_addresses))
    );
    if v_identifiers <> '{}' then
        return query
        with links as (
            select l.*
            from kl_internal.object_links(v_identifiers) as l
            where l.used_state_id = v_state_id and (p_same_state or l.state_id <> v_state_id)
                and (p_addresses is null or l.used_address = any (p_addresses))
        ),
        -- Materialized, or the states would be looked up again for each link.
        user_states as materialized (
            select s.state_id, s.short_name
            from kl_internal.secured_states as s
            -- Unlike a join, this condition passes the view's security barrier, and uses the index.
            where s.state_id = any (
                array(select distinct user_link.state_id from links as user_link)
            )
        )
        select l.used_address, l.relation, s.short_name, l.address, l.attribute
        from links as l
        join user_states as s on s.state_id = l.state_id
        order by 1, 2, 3, 4, 5;
    end if;
    perform set_config('kl.local', coalesce(v_local, ''), true);
end;
$$;

comment on function kl.object_users(text, text[], boolean) is
'List the objects in other states that use or also manage some objects of a state.

p_addresses: instance addresses; null for all. p_same_state: also list users in this state.
relation: "uses" as in kl.resource_references, or "manages" as in kl.duplicate_resources, where
attribute is null. The result can stop an apply, so matches by name alone and the users of
aws_default_* objects do not count. state_name: the name that kl commands accept.
kl.unsearched_states lists the states that could not be searched.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: analysts.';

create or replace function kl.unsearched_states(p_state text)
returns table (state_name text, reason text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_local constant text := current_setting('kl.local', true);
begin
    perform kl_internal.require_permission('state:view');
    if kl_internal.skip_unreachable_databases() or exists (
        select
        from kl_internal.environments as e
        where e.is_guest
    ) then
        return query select null, 'in a database that cannot be reached';
    end if;
    if kl_internal.has_hidden_states() or exists (
        select
        from kl_internal.placed_environments as e
        where not kl_internal.may('state:view', e.id, '')
    ) then
        return query select null, 'not visible to this caller';
    end if;
    -- EXECUTE plans the query for each call. A cached plan would ignore the setting kl.local, which
    -- limits the views to this database.
    return query execute $query$
        select distinct
            gap.short_name, case when masking.cause is null then gap.cause else 'masked' end
        from kl.incomplete_states as gap
        left join kl_internal.masking_causes as masking on masking.cause = gap.cause
        where gap.affects_present
        order by 1
    $query$;
    perform set_config('kl.local', coalesce(v_local, ''), true);
end;
$$;

comment on function kl.unsearched_states(text) is
'List the states in which kl.object_users cannot find the users of a state''s objects.

reason: "masked" if some strings are hidden, or else the cause in kl.incomplete_states. A row
with a null state_name stands for all states that are "not visible to this caller", or "in a
database that cannot be reached".
The list can include p_state itself: the identifiers to search for may then be unknown.
Raises: KL101, KL102.
Tags: analysts.';

-- The ID of a state that the caller may view, in whichever database it is.
create or replace function kl_internal.searched_state_id(p_state text)
returns uuid
language plpgsql stable
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_state_id uuid;
begin
    select state.state_id into v_state_id
    from kl_internal.secured_states as state
    where state.state_name = kl.unqualified_name(p_state)
        and p_state in (state.state, state.short_name);
    -- If the state was not found, kl.state_id raises an error that says why.
    return coalesce(v_state_id, kl.state_id(p_state));
end;
$$;

-- Whether this database has a state that the caller may not view.
create or replace function kl_internal.has_hidden_states()
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    -- The empty prefix covers every state, and the search below would visit them all in vain.
    if exists (select from kl_internal.readable_places() as place where '' = any (place.prefixes))
    then
        return false;
    end if;
    return exists (
        select
        from kl_internal.states as state
        where state.deleted_at is null and state.version_no > 0 and not exists (
            select
            from kl_internal.visible_states as visible
            where visible.id = state.id
            offset 0  -- stops at the first hidden state, instead of listing all visible ones first
        )
    );
end;
$$;

-- If the database of another environment is down or not connected, return true and turn on
-- kl.local for the transaction, which limits the views to this database.
create or replace function kl_internal.skip_unreachable_databases()
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if exists (select from kl_internal.unconnected_environments as environment) then
        perform set_config('kl.local', 'on', true);
        return true;
    elsif exists (select from kl_internal.placed_environments as e) then
        -- This query returns nothing. It only makes the view connect to the other databases.
        execute 'select from kl_internal.secured_states as s where s.state_name = ''''';
    end if;
    return false;
exception
    when connection_exception or fdw_error or operator_intervention then
        perform set_config('kl.local', 'on', true);
        return true;
end;
$$;
