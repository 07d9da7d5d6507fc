-- Look up the current objects, the objects of any version, and the resource block of an object.
--
-- An object belongs to the versions from opened_no up to, but not including, closed_no. An object
-- of the current version is called open, and its closed_no is null (writing/write_version.sql).

-- The objects of the current version within p_paths. Inlined.
create or replace function kl_internal.open_objects(p_state_id uuid, p_paths kl_internal.paths)
returns setof kl_internal.objects
language sql stable
as $$
    select o.*
    from unnest(p_paths) as r (range)
    cross join lateral (
        select o.*
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.closed_no is null
            and o.path >= coalesce(lower(r.range), '')
            and o.path < coalesce(upper(r.range), chr(1114111))
        offset 0  -- forces an index scan for each range, whatever the row estimates
    ) as o;
$$;

-- The objects of one version within p_paths, ordered by path, as in a state document. Inlined.
create or replace function kl_internal.objects_at(
    p_state_id   uuid,
    p_version_no bigint,
    p_paths      kl_internal.paths,
    p_limit      bigint default null
)
returns setof kl_internal.objects
language sql stable
as $$
    select o.*
    from unnest(p_paths) as r (range)
    cross join lateral (
        select coalesce(lower(r.range), ''), coalesce(upper(r.range), chr(1114111))
    ) as b (first, last)
    cross join lateral (
        (
            select o.*
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.closed_no is null and o.opened_no <= p_version_no
                and o.path >= b.first and o.path < b.last
            order by o.path
            limit p_limit
        )
        union all
        (
            select o.*
            from kl_internal.objects as o
            where o.state_id = p_state_id and o.closed_no > p_version_no
                and o.opened_no <= p_version_no
                and o.path >= b.first and o.path < b.last
                -- Skip this branch if no object was closed after the version. PostgreSQL evaluates
                -- the subquery once, so reading the current version never scans the history.
                and p_version_no < (
                    select c.closed_no
                    from kl_internal.objects as c
                    where c.state_id = p_state_id and c.closed_no is not null
                    order by c.closed_no desc
                    limit 1
                )
            order by o.path
            limit p_limit
        )
    ) as o
    order by o.path
    limit p_limit;
$$;

-- The row of kl_internal.blocks for p_digest, which is the value of an object's column block.
-- OFFSET 0 forces an index lookup, whatever the row estimates. Inlined.
create or replace function kl_internal.block_of(p_state_id uuid, p_digest uuid)
returns setof kl_internal.blocks
language sql stable rows 1
as $$
    select b.*
    from kl_internal.blocks as b
    where b.state_id = p_state_id and b.digest = p_digest
    offset 0;
$$;

-- The object with this row ID. OFFSET 0 forces an index lookup, whatever the row estimates.
-- Inlined.
create or replace function kl_internal.object_of(p_state_id uuid, p_id bigint)
returns setof kl_internal.objects
language sql stable rows 1
as $$
    select object.*
    from kl_internal.objects as object
    where object.state_id = p_state_id and object.id = p_id offset 0;
$$;

-- The current object at a path. Forces an index lookup, whatever the row estimates. Inlined.
create or replace function kl_internal.open_object(p_state_id uuid, p_path text)
returns setof kl_internal.objects
language sql stable rows 1
as $$
    select object.*
    from kl_internal.objects as object
    where object.state_id = p_state_id and object.path = p_path and object.closed_no is null
    offset 0;
$$;

-- The current and past objects at exactly these paths. The query has two branches because open and
-- closed objects have separate partial indexes. Inlined.
create or replace function kl_internal.objects_ever_at(p_state_id uuid, p_paths text[])
returns setof kl_internal.objects
language sql stable
as $$
    select object.*
    from unnest(p_paths) as wanted (path)
    cross join lateral (
        select o.*
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.path = wanted.path and o.closed_no is null
        union all
        select o.*
        from kl_internal.objects as o
        where o.state_id = p_state_id and o.path = wanted.path and o.closed_no is not null
        offset 0  -- forces index lookups, whatever the row estimates
    ) as object;
$$;
