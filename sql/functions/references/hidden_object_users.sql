-- A team must not destroy an object that another team's state manages, and must not learn that
-- team's names. So this function repeats kl.object_users with a temporary grant for all states, as
-- kl.has_hidden_readers does, and returns only the caller's own addresses.
create or replace function kl.hidden_object_users(p_state text, p_addresses text[])
returns table (used_address text, relation text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_local     constant text := coalesce(current_setting('kl.local', true), '');
    v_addresses constant text[] := coalesce(p_addresses, '{}');
    v_visible   text[] := '{}';
    v_links     json;
    v_gaps      text[];
begin
    perform kl_internal.require_permission('state:view');
    perform kl_internal.skip_unreachable_databases();
    perform kl_internal.searched_state_id(p_state);  -- raises unless the caller may view it

    select search.links, search.gaps into v_links, v_gaps
    from kl_internal.search_all_states(p_state, v_addresses) as search;

    -- Search again as the caller, but only if the first search has found something.
    if v_links is not null then
        v_visible := array(
            select link.state_name from kl.object_users(p_state, v_addresses) as link
        );
    end if;
    if v_links is not null or v_gaps <> '{}' then
        v_visible := v_visible || array(
            select gap.state_name
            from kl.unsearched_states(p_state) as gap
            where gap.state_name is not null
        );
    end if;
    perform set_config('kl.local', v_local, true);

    return query
    select distinct link.used_address, link.relation
    from json_to_recordset(v_links) as link (state_name text, used_address text, relation text)
    where link.state_name <> all (v_visible)
    order by 1, 2;
    if not v_gaps <@ v_visible then
        return query select null, 'unsearched';
    end if;
end;
$$;

comment on function kl.hidden_object_users(text, text[]) is
'List which of some objects are used or managed by states that the caller may not view.

p_addresses: instance addresses in p_state. relation: "uses" or "manages" as in kl.object_users, or
"left_behind" if the managing state or slice is in kl.departed_states. A row with the relation
"unsearched" and no address says that some hidden state could not be searched.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: private.';

-- A token for a slice may view no state, so all other states are hidden from it. Its search has two
-- steps, because only the state's database knows the slice, and only the main database can search
-- all databases. pyengine/store/calls.py takes both if a call of hidden_object_users names a slice:
--
-- 1. kl.addresses_of_slice checks the caller, and keeps the slice's own addresses.
-- 2. kl.slice_object_users searches for these. It trusts them, so kl.call must not offer it.
create or replace function kl.addresses_of_slice(p_state text, p_slice text, p_addresses text[])
returns text[]
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id constant uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_writes   constant kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return array(
        select given.address
        from unnest(p_addresses) as given (address)
        where v_writes @> kl_internal.address_path(given.address)
    );
end;
$$;

comment on function kl.addresses_of_slice(text, text, text[]) is
'Check that the caller may read a slice, and return those of p_addresses that the slice may write.

Raises: KL001, KL101, KL102, KL201, KL205, KL206, KL310.
Tags: private, direct.';

create or replace function kl.slice_object_users(p_state text, p_addresses text[])
returns table (used_address text, relation text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_local  constant text := coalesce(current_setting('kl.local', true), '');
    v_search record;
begin
    select search.* into v_search
    from kl_internal.search_all_states(p_state, coalesce(p_addresses, '{}')) as search;
    perform set_config('kl.local', v_local, true);

    return query
    select distinct link.used_address, link.relation
    from json_to_recordset(v_search.links) as link (used_address text, relation text)
    order by 1, 2;
    if v_search.gaps <> '{}' then
        return query select null, 'unsearched';
    end if;
    if v_search.is_cut then  -- other callers learn that from kl.unsearched_states
        return query select 'a database cannot be reached', 'unknown';
    end if;
end;
$$;

comment on function kl.slice_object_users(text, text[]) is
'List which objects of a slice other states use or manage (called by the server).

p_addresses: the result of kl.addresses_of_slice, which checks the caller. The rows are those of
kl.hidden_object_users. If the search fails, a row has the relation "unknown", and the cause in
used_address.
Raises: KL001, KL101, KL201, KL206, KL310.
Tags: private, direct.';

-- Search with a temporary grant for all states. links: the rows of users_and_leftovers, or null.
-- gaps: the states that could not be searched. is_cut: whether a database is missing, in which case
-- kl.local stays on.
create or replace function kl_internal.search_all_states(p_state text, p_addresses text[])
returns table (links json, gaps text[], is_cut boolean)
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
as $$
declare
    v_sent constant text := kl_internal.view_all_states();
begin
    is_cut := kl_internal.skip_unreachable_databases();
    select json_agg(link) into links
    from kl_internal.users_and_leftovers(p_state, p_addresses) as link;
    gaps := array(
        select gap.state_name
        from kl.unsearched_states(p_state) as gap
        where gap.state_name is not null
    );
    perform set_config('kl.caller', v_sent, true);
    return next;
end;
$$;

-- The rows of kl.object_users, with the relation "left_behind" for a copy that a migration has left
-- behind. The caller of kl.hidden_object_users can neither see nor delete that copy.
create or replace function kl_internal.users_and_leftovers(p_state text, p_addresses text[])
returns table (state_name text, used_address text, relation text)
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    with links as materialized (select link.* from kl.object_users(p_state, p_addresses) as link),
    leftovers as materialized (
        select manager.state_name, departed.addresses
        from (
            select distinct link.state_name from links as link where link.relation = 'manages'
        ) as manager
        cross join lateral kl_internal.departed_addresses(manager.state_name) as departed
    )
    select
        link.state_name, link.used_address,
        case
            when link.relation = 'manages' and exists (
                select
                from leftovers as leftover
                where leftover.state_name = link.state_name
                    and (leftover.addresses is null or link.address = any (leftover.addresses))
            ) then 'left_behind'
            else link.relation
        end
    from links as link;
$$;

-- The rows of kl.departed_states for the state of this short name, in whichever database.
create or replace function kl_internal.departed_addresses(p_short_name text)
returns table (addresses text[])
language plpgsql stable rows 1
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_name constant text := kl.unqualified_name(p_short_name);
begin
    return query
    select departed.addresses
    from kl.departed_states as departed
    where departed.state_name = v_name and departed.short_name = p_short_name;
end;
$$;
