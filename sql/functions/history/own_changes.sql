-- Parallel runs save their versions in any order. To show what one run changed, these functions
-- compare two versions, but leave out the versions that other runs saved in between (p_others). For
-- example, if a run saved v5 and v7, then p_from_no is 4, p_to_no is 7, and p_others contains 6.

-- List the objects that the run changed. old_id is the row of kl_internal.objects before the run
-- first changed the object, or null for an addition. new_id is the row after the run last changed
-- it, or null for a removal.
create or replace function kl_internal.own_changes(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint,
    p_others   int8multirange
)
returns table (path text, address text, deposed text, block uuid, old_id bigint, new_id bigint)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_others = '{}' then
        return query
        select c.* from kl_internal.changed_objects(p_state_id, p_from_no, p_to_no) as c;
        return;
    end if;
    return query
    -- Combine the run's changes of each object, and omit an object that ends up as it began.
    select c.*
    from (
        select distinct on (c.path)
            c.path, c.address, c.deposed, c.block,
            first_value(c.old_id) over (partition by c.path order by s.to_no) as old_id, c.new_id
        from kl_internal.own_spans(p_from_no, p_to_no, p_others) as s
        cross join lateral kl_internal.changed_objects(p_state_id, s.from_no, s.to_no) as c
        order by c.path, s.to_no desc
    ) as c
    where (
        select o.digest from kl_internal.objects as o
        where o.state_id = p_state_id and o.id = c.old_id
    ) is distinct from (
        select o.digest from kl_internal.objects as o
        where o.state_id = p_state_id and o.id = c.new_id
    );
end;
$$;

-- Return the pairs of versions to compare: for each series of consecutive versions that the run
-- saved, the version before the series and the last one in it. A run that saved v5, v6 and v8 gives
-- (4, 6) and (7, 8). Inlined.
create or replace function kl_internal.own_spans(
    p_from_no bigint,
    p_to_no   bigint,
    p_others  int8multirange
)
returns table (from_no bigint, to_no bigint)
language sql immutable
as $$
    select p_from_no, p_to_no
    where p_others = '{}'
    union all
    select lower(s.span) - 1, upper(s.span) - 1
    from unnest(
        int8multirange(int8range(least(p_from_no, p_to_no), p_to_no, '(]')) - p_others
    ) as s (span)
    where p_others <> '{}';
$$;

-- False if one of the versions to compare is encrypted or pruned.
create or replace function kl_internal.can_compare(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint,
    p_others   int8multirange
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return not exists (
        select
        from kl_internal.own_spans(p_from_no, p_to_no, p_others) as s
        cross join lateral (values (s.from_no), (s.to_no)) as compared (version_no)
        cross join lateral kl_internal.version_of(p_state_id, compared.version_no) as v
        where v.encrypted or v.pruned
    );
end;
$$;

-- Return p_version_no together with the numbers of the earlier versions that the same run saved.
create or replace function kl_internal.saves_of_run(p_state_id uuid, p_version_no bigint)
returns int8multirange
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select int8multirange(int8range(p_version_no, p_version_no, '[]'))
        + coalesce(range_agg(int8range(s.version_no, s.version_no, '[]')), '{}')
    from kl_internal.state_versions as v
    join kl_internal.state_versions as s on s.state_id = v.state_id and s.run_id = v.run_id
    where v.state_id = p_state_id and v.version_no = p_version_no and s.version_no < p_version_no;
$$;

-- The latest version up to p_version_no whose run changed anything. This skips, for example, a
-- refresh that found nothing.
create or replace function kl_internal.last_change(p_state_id uuid, p_version_no bigint)
returns bigint
language sql stable
set search_path = pg_catalog, pg_temp
set enable_sort = off  -- read backwards by index, whatever statistics say
as $$
    select v.version_no
    from kl_internal.changing_versions as v
    where v.state_id = p_state_id and v.version_no <= p_version_no and (
        select bool_or(not kl_internal.changed_nothing(row(c.*), b))
        from (
            select v.*
            union all
            select s.*
            from kl_internal.state_versions as s
            where s.state_id = v.state_id and s.run_id = v.run_id and s.version_no < v.version_no
        ) as c
        left join lateral kl_internal.version_of(v.state_id, c.version_no - 1) as b on true
    )
    order by v.version_no desc
    limit 1;
$$;
