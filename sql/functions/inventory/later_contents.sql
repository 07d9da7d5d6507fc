-- Return the object row p_id and all later rows of the same cloud object, following its updates and
-- moves (inventory/predecessors.sql).
create or replace function kl_internal.later_contents(p_state_id uuid, p_id bigint)
returns table (id bigint, version_no bigint, closed_no bigint, path text, address text)
language plpgsql stable rows 2
set plan_cache_mode = force_generic_plan  -- plan once
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return query
    with recursive chain (id) as (
        select p_id
        union
        select link.id
        from chain
        cross join lateral kl_internal.links_from(p_state_id, chain.id) as link
        where link.relation <> 'successor'
    )
    select object.id, object.opened_no, object.closed_no, object.path, object.address
    from chain
    cross join lateral kl_internal.object_of(p_state_id, chain.id) as object;
end;
$$;
