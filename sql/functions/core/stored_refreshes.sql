-- Look up the last refresh that stored its results, which is one that wrote a version. Failed
-- refreshes and dry runs write none.

-- The last such refresh of one slice, or of the whole state if p_slice is ''. Inlined.
create or replace function kl_internal.last_stored_refresh(p_state_id uuid, p_slice text)
returns setof kl_internal.refresh_runs
language sql stable rows 1
as $$
    select run.*
    from kl_internal.refresh_runs as run
    where run.state_id = p_state_id and run.slice = p_slice and run.to_no is not null
    order by run.finished_at desc
    limit 1;
$$;

-- The last such refresh of each slice, and of the whole state. Each step of the recursion jumps to
-- the previous slice in the index, where DISTINCT ON would read all runs.
create or replace function kl_internal.last_stored_refreshes(p_state_id uuid)
returns setof kl_internal.refresh_runs
language plpgsql stable rows 2 security definer  -- analysts call it through views
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return query
    with recursive latest as (
        (
            select run.*
            from kl_internal.refresh_runs as run
            where run.state_id = p_state_id and run.to_no is not null
            order by run.slice desc, run.finished_at desc
            limit 1
        )
        union all
        select previous.*
        from latest
        cross join lateral (
            select run.*
            from kl_internal.refresh_runs as run
            where run.state_id = p_state_id and run.to_no is not null and run.slice < latest.slice
            order by run.slice desc, run.finished_at desc
            limit 1
        ) as previous
    )
    select latest.* from latest;
end;
$$;
