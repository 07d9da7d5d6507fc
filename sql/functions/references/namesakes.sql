-- Many objects have no identifier, such as a PostgreSQL database, a Vault policy or a manifest. If
-- two states have one of the same kind and name, they may manage one object, or one on each of two
-- servers. No state says which, so a plan that destroys such an object only warns.

create or replace function kl.namesakes(p_state text, p_addresses text[] default null)
returns table (address text, other_state_name text, other_address text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
-- Plan each call anew: a cached plan would ignore kl.local, which limits views to this database.
set plan_cache_mode = force_custom_plan
as $$
declare
    v_local    constant text := current_setting('kl.local', true);
    v_state_id uuid;
    v_names    text[];
begin
    perform kl_internal.skip_unreachable_databases();
    v_state_id := kl_internal.searched_state_id(p_state);
    v_names := array(
        select distinct unnest(array[
            object.resource_id, kl_internal.object_name(object.type, object.attributes)
        ])
        from kl_internal.secured_resources as object
        where object.state_id = v_state_id and object.mode = 'managed'
            and (p_addresses is null or object.address = any (p_addresses))
            and not kl_internal.is_local_type(object.type)
    );
    if v_names <> '{}' then
        return query
        with named as materialized (
            select
                object.state_id, object.address, object.type, object.attributes, object.account,
                object.region, kl_internal.object_kind(object.type, object.attributes) as kind,
                kl_internal.object_name(object.type, object.attributes) as name
            from kl_internal.secured_inventory as object
            where object.resource_id = any (v_names) and object.deposed_key is null
                and not kl_internal.is_local_type(object.type)
        ),
        pairs as (
            select own.address, other.state_id, other.address as other_address
            from named as own
            join named as other on (other.kind, other.name) = (own.kind, own.name)
            where own.state_id = v_state_id and other.state_id <> v_state_id
                and (p_addresses is null or own.address = any (p_addresses))
                and kl_internal.has_same_identifier(own.type, own.attributes, other.attributes)
                    is null
                and (own.account <> other.account or own.region <> other.region) is not true
        )
        select pair.address, state.short_name, pair.other_address
        from pairs as pair
        join kl_internal.secured_states as state on state.state_id = pair.state_id
        -- Unlike the join, this condition passes the view's security barrier, and uses the index.
        where state.state_id = any (array(select found.state_id from pairs as found))
        order by 1, 2, 3;
    end if;
    perform set_config('kl.local', coalesce(v_local, ''), true);
end;
$$;

comment on function kl.namesakes(text, text[]) is
'List the objects in other states that have the same kind and name as some objects of a state.

They may be the same objects. A pair is left out if a unique ID, an ARN, an account or a region
decides that; kl.duplicate_resources has the certain matches. p_addresses: instance addresses; null
for all. other_state_name: the name that kl commands accept.
Raises: KL001, KL101, KL102, KL201, KL206, KL310.
Tags: analysts.';
