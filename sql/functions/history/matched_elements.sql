-- An element of a list is the same element at another position. Terraform stores a set as a sorted
-- list, so one new firewall rule can shift all others. Diffs and kl.value_authors both use this
-- function, so they agree on what a change has touched.

-- Return one row for each element of the unmasked arrays p_old and p_new, with its index on each
-- side. An added or removed element has a null on the other side. Each step takes the elements that
-- the steps before it have left:
--
-- 1. Equal elements, wherever they are. Among duplicates, those that kept their place come first.
-- 2. Elements that differ only in form, such as null and []. In a set, they count as equal.
-- 3. Objects that agree in more than half of their fields, and are each other's closest match. This
--    takes quadratic time, so it is skipped for many elements.
-- 4. Except in a set: the elements between two pairs, in order, if both sides have equally many.
--
-- p_schema is the provider's schema for the array (kl_internal.member_schema), or null.
create or replace function kl_internal.matched_elements(p_old jsonb, p_new jsonb, p_schema jsonb)
returns table (old_no integer, new_no integer, is_equal boolean)
language plpgsql immutable parallel safe rows 2
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_max_compared constant integer := 100;
    v_is_set       constant boolean := kl_internal.is_set(p_schema);
begin
    -- Most arrays are a single nested block, which step 4 would pair.
    if not v_is_set and jsonb_array_length(p_old) = 1 and jsonb_array_length(p_new) = 1 then
        return query select 0, 0, p_old = p_new;
        return;
    end if;
    return query
    with equal as materialized (
        select pair.* from kl_internal.equal_elements(p_old, p_new) as pair
    ),
    unequal as (
        select
            single.old_no, single.new_no,
            -- Without elements on both sides there is nothing to compare.
            case when count(single.old_no) over () > 0 and count(single.new_no) over () > 0 then
                kl_internal.plain_form(
                    coalesce(p_old -> single.old_no, p_new -> single.new_no),
                    kl_internal.member_schema(p_schema, '0'), false, true
                )
            end as form
        from equal as single
        where num_nulls(single.old_no, single.new_no) = 1
    ),
    alike as materialized (
        select max(ranked.old_no) as old_no, max(ranked.new_no) as new_no, ranked.form
        from (
            select unequal.*, row_number() over (
                partition by unequal.form, unequal.old_no is null
                order by unequal.old_no, unequal.new_no
            ) as rank
            from unequal
        ) as ranked
        group by ranked.form, ranked.rank
    ),
    unlike as materialized (
        select alike.* from alike where num_nulls(alike.old_no, alike.new_no) = 1
    ),
    candidates as (
        select
            old.old_no, new.new_no,
            row_number() over (
                partition by old.old_no
                order by fields.agreement desc, abs(new.new_no - old.old_no), new.new_no
            ) as old_choice,
            row_number() over (
                partition by new.new_no
                order by fields.agreement desc, abs(new.new_no - old.old_no), old.old_no
            ) as new_choice
        from unlike as old
        join unlike as new on old.old_no is not null and new.new_no is not null
        cross join lateral (
            select avg((old.form -> name is not distinct from new.form -> name)::integer)
            from kl_internal.member_names(old.form, new.form) as name
        ) as fields (agreement)
        where (select count(*) from unlike) <= v_max_compared and fields.agreement > 0.5
    ),
    pairs as materialized (
        select equal.old_no, equal.new_no, true as is_equal
        from equal
        where num_nulls(equal.old_no, equal.new_no) = 0
        union all
        select alike.old_no, alike.new_no, v_is_set
        from alike
        where num_nulls(alike.old_no, alike.new_no) = 0
        union all
        select closest.old_no, closest.new_no, false
        from candidates as closest
        where closest.old_choice = 1 and closest.new_choice = 1
    ),
    singles as (
        select
            single.is_new, single.no,
            -- The number of paired elements before this one.
            single.no + 1 - row_number() over (partition by single.is_new order by single.no) as gap
        from (
            select unlike.old_no is null, coalesce(unlike.old_no, unlike.new_no) from unlike
            except
            select side.* from pairs, lateral (values (false, pairs.old_no), (true, pairs.new_no))
                as side
        ) as single (is_new, no)
    ),
    gaps as (
        select
            array_agg(single.no order by single.no) filter (where not single.is_new) as old_nos,
            array_agg(single.no order by single.no) filter (where single.is_new) as new_nos
        from singles as single
        group by single.gap
    )
    select pairs.* from pairs
    union all
    select rest.*, false
    from gaps as gap
    cross join lateral unnest(gap.old_nos, case
        when not v_is_set and cardinality(gap.old_nos) = cardinality(gap.new_nos) then gap.new_nos
        -- Put the new elements after the old ones, so that no row has both.
        else array_fill(null::integer, array[coalesce(cardinality(gap.old_nos), 0)]) || gap.new_nos
    end) as rest (old_no, new_no);
end;
$$;

-- Step 1: the indexes of all elements, where an equal one of each side shares a row.
create or replace function kl_internal.equal_elements(p_old jsonb, p_new jsonb)
returns table (old_no integer, new_no integer)
language plpgsql immutable parallel safe rows 10
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_growth  constant integer := jsonb_array_length(p_new) - jsonb_array_length(p_old);
    v_shorter constant integer := least(jsonb_array_length(p_old), jsonb_array_length(p_new));
    -- The lengths of the common start and the common end, which do not overlap.
    v_head    integer := 0;
    v_tail    integer := 0;
begin
    while v_head < v_shorter and p_old -> v_head = p_new -> v_head loop
        v_head := v_head + 1;
    end loop;
    while v_head + v_tail < v_shorter and p_old -> (-1 - v_tail) = p_new -> (-1 - v_tail) loop
        v_tail := v_tail + 1;
    end loop;
    return query
    with elements as (
        select
            side.is_new, item.value, place.no,
            -- The old index of an element that has kept its place.
            case
                when place.no < v_head then place.no
                when place.no >= jsonb_array_length(side.list) - v_tail then place.no - side.shift
                when v_growth = 0 and p_old -> place.no = p_new -> place.no then place.no
            end as kept_no
        from (values (false, p_old, 0), (true, p_new, v_growth)) as side (is_new, list, shift)
        cross join jsonb_array_elements(side.list) with ordinality as item (value, position)
        cross join lateral (select item.position::integer - 1) as place (no)
    )
    select
        max(ranked.no) filter (where not ranked.is_new), max(ranked.no) filter (where ranked.is_new)
    from (
        select element.*, row_number() over (
            partition by element.kept_no, element.value, element.is_new order by element.no
        ) as rank
        from elements as element
    ) as ranked
    group by ranked.kept_no, ranked.value, ranked.rank;
end;
$$;
