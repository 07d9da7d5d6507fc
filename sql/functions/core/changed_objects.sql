-- The objects that differ between two versions, ignoring intermediate versions. old_id and new_id
-- are the object's rows in p_from_no and p_to_no, or null where that version lacks the object.
create or replace function kl_internal.changed_objects(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint
)
returns table (path text, address text, deposed text, block uuid, old_id bigint, new_id bigint)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
-- With sorting disabled, ORDER BY forces the indexes on closed_no and opened_no, whatever the
-- statistics say.
set enable_sort = off
as $$
begin
    if p_from_no > p_to_no then
        return query
        select c.path, c.address, c.deposed, c.block, c.new_id, c.old_id
        from kl_internal.changed_objects(p_state_id, p_to_no, p_from_no) as c;
        return;
    end if;
    return query
    select
        coalesce(n.path, o.path), coalesce(n.address, o.address), coalesce(n.deposed, o.deposed),
        coalesce(n.block, o.block), o.id, n.id
    from (
        select o.*
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.opened_no <= p_from_no
            and o.closed_no > p_from_no and o.closed_no <= p_to_no
        order by o.closed_no
        offset 0
    ) as o
    full join (
        select n.*
        from kl_internal.objects as n
        where n.state_id = p_state_id and n.opened_no > p_from_no and n.opened_no <= p_to_no
            and (n.closed_no is null or n.closed_no > p_to_no)
        order by n.opened_no
        offset 0
    ) as n on n.path = o.path
    where o.digest is distinct from n.digest;
end;
$$;
