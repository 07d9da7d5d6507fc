-- Find the cloud identifiers (such as IDs and ARNs) in a state's rows of resource_cache, and store
-- them in identifier_cache. Stop after the time p_until. Returns the number of batches finished,
-- each of up to 200 objects, or 0 after an error or if the lock was not available. When fill_state
-- caches an object, it adds only a placeholder to identifier_cache: a row with a null identifier.
-- Until this function replaces that row, queries search the object's attributes directly.
create or replace function kl_internal.index_identifiers(p_state_id uuid, p_until timestamptz)
returns integer
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    v_ids     bigint[];
    v_batches integer := 0;
begin
    if not pg_try_advisory_xact_lock(kl_internal.filler_key(p_state_id)) then
        return 0;
    end if;
    while v_batches = 0 or clock_timestamp() < p_until loop
        with taken as (
            delete from kl_internal.identifier_cache as i
            where i.ctid = any (array(
                select n.ctid
                from kl_internal.identifier_cache as n
                where n.state_id = p_state_id and n.identifier is null
                limit 200
            ))
            returning i.id
        )
        select array_agg(t.id) into v_ids from taken as t;
        exit when v_ids is null;
        v_batches := v_batches + 1;
        insert into kl_internal.identifier_cache
        select p_state_id, i.id, f.*
        from unnest(v_ids) as i (id)
        cross join lateral (
            select c.*
            from kl_internal.resource_cache as c
            where c.state_id = p_state_id and c.id = i.id
            offset 0  -- forces an index lookup, whatever the row estimates
        ) as c
        cross join kl_internal.find_identifiers(
            c.mode, c.type, c.deposed, c.attributes, c.hidden_identifiers
        ) as f;
    end loop;
    return v_batches;
exception
    -- Only warn, so that kl.fill_cache continues with the other states. Omit the error's message,
    -- which could contain secret values.
    when others then
        raise warning 'could not index state %: SQLSTATE %', p_state_id, sqlstate;
        return 0;
end;
$$;

-- Whether an object's rows in identifier_cache differ from the identifiers in its cached
-- attributes. False if the object has only its placeholder row, which prints as (,,).
create or replace function kl_internal.has_wrong_identifiers(p_row kl_internal.resource_cache)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off
as $$
declare
    v_stored constant text[] := array(
        select (i.identifier, i.attribute, i.role)::text
        from kl_internal.identifier_cache as i
        where i.state_id = p_row.state_id and i.id = p_row.id
        order by 1
    );
begin
    return v_stored <> array['(,,)'] and v_stored <> array(
        select f::text
        from kl_internal.find_identifiers(
            p_row.mode, p_row.type, p_row.deposed, p_row.attributes, p_row.hidden_identifiers
        ) as f
        order by 1
    );
end;
$$;
