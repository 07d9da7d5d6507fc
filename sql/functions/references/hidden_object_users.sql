-- A team must not destroy an object that another team's state manages, and must not learn that
-- team's names. So this function repeats kl.object_users with a temporary grant for all states, as
-- kl.has_hidden_readers does, and returns only the caller's own addresses.
create or replace function kl.hidden_object_users(
    p_state     text,
    p_addresses text[],
    p_slice     text default ''
)
returns table (used_address text, relation text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
set jit = off
as $$
declare
    v_local     constant text := coalesce(current_setting('kl.local', true), '');
    v_addresses text[] := coalesce(p_addresses, '{}');
    v_visible   text[] := '{}';
    v_sent      text;
    v_links     json;
    v_gaps      text[];
    v_is_cut    boolean;  -- whether a database is missing
begin
    if p_slice = '' then
        perform kl_internal.require_permission('state:view');
        perform kl_internal.skip_unreachable_databases();
        perform kl_internal.searched_state_id(p_state);  -- raises unless the caller may view it
    else
        begin
            v_addresses := kl_internal.addresses_of_slice(p_state, p_slice, v_addresses);
        exception when sqlstate 'KL310' then
            -- Only this database can search, but another one has the slice. Clients would retry
            -- that error.
            return query select 'a token for a slice cannot search from its database', 'unknown';
            return;
        end;
    end if;

    v_sent := kl_internal.view_all_states();
    v_is_cut := kl_internal.skip_unreachable_databases();  -- it reads a view, as a slice may not
    select json_agg(link) into v_links
    from kl_internal.users_and_leftovers(p_state, v_addresses) as link;
    v_gaps := array(
        select gap.state_name
        from kl.unsearched_states(p_state) as gap
        where gap.state_name is not null
    );
    perform set_config('kl.caller', v_sent, true);

    -- Search again as the caller, but only if the first search has found something.
    if p_slice = '' and v_links is not null then
        v_visible := array(
            select link.state_name from kl.object_users(p_state, v_addresses) as link
        );
    end if;
    if p_slice = '' and (v_links is not null or v_gaps <> '{}') then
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
    if v_is_cut and p_slice <> '' then  -- other callers learn that from kl.unsearched_states
        return query select 'a database cannot be reached', 'unknown';
    end if;
end;
$$;

comment on function kl.hidden_object_users(text, text[], text) is
'List which of some objects are used or managed by states that the caller may not view.

p_addresses: instance addresses in p_state. relation: "uses" or "manages" as in kl.object_users, or
"left_behind" if the managing state or slice is in kl.departed_states. A row with the relation
"unsearched" and no address says that some hidden state could not be searched. p_slice: for a token
that is limited to this slice. Only its addresses then count, and all other states are searched.
If that search fails, a row has the relation "unknown", and the cause in used_address.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: private.';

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

-- Check that the caller may read a slice, and return those of p_addresses that the slice may write.
create or replace function kl_internal.addresses_of_slice(
    p_state     text,
    p_slice     text,
    p_addresses text[]
)
returns text[]
language plpgsql stable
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
