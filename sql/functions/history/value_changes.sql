-- These functions compute the differences between two revisions of an object, for diffs and
-- timelines.

-- The paths where the attributes differ: [{"path": "a.b[0]", "old": ..., "new": ...}]. old or new
-- is missing if that side does not have the path. p_old and p_new are pairs of [real, masked]
-- attributes, from the column "compared" of kl_internal.contents. The function compares the real
-- values, and reports the masked ones.
create or replace function kl_internal.value_changes(
    p_state_id uuid,
    p_provider text,
    p_type     text,
    p_old      jsonb,
    p_new      jsonb
)
returns jsonb
language plpgsql stable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
as $$
declare
    v_changes constant jsonb := kl_internal.changes_below(
        case p_type when '' then 'value' else '' end, p_old -> 0, p_new -> 0, p_old -> 1,
        p_new -> 1, null
    );
    v_schema  jsonb;
begin
    -- The schema is needed only to tell sets from lists, so load it only if an array has changed.
    if p_type <> '' and v_changes @? '$[*].path ? (@ like_regex "[[][0-9]")' then
        v_schema := kl_internal.type_block(p_state_id, p_type, p_provider);
    end if;
    if v_schema is null then
        return v_changes;
    end if;
    return kl_internal.changes_below('', p_old -> 0, p_new -> 0, p_old -> 1, p_new -> 1, v_schema);
end;
$$;

-- List the differences at and below the attribute path p_path, in the format of value_changes.
-- p_old and p_new are p_real_old and p_real_new with secrets masked. The recursion stops where
-- either side is masked, so a path never reveals a key of a masked value. p_schema is the
-- provider's schema for this value (see kl_internal.member_schema), or null.
create or replace function kl_internal.changes_below(
    p_path     text,
    p_real_old jsonb,
    p_real_new jsonb,
    p_old      jsonb,
    p_new      jsonb,
    p_schema   jsonb
)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_type   text := jsonb_typeof(p_old);
    v_is_set constant boolean := v_type = 'array' and kl_internal.is_set(p_schema);
begin
    if v_type is distinct from jsonb_typeof(p_new) or v_type not in ('object', 'array') then
        -- Say which masked parts of a string have changed, or both sides could look the same.
        if v_type = 'string' and jsonb_typeof(p_new) = 'string'
            and p_new <> p_real_new and '"(sensitive value)"' not in (p_old, p_new)
        then
            p_new := kl_internal.label_masks(p_new, p_real_old, p_real_new);
        end if;
        return jsonb_build_array(
            jsonb_build_object('path', p_path)
            || case when p_old is null then '{}' else jsonb_build_object('old', p_old) end
            || case when p_new is null then '{}' else jsonb_build_object('new', p_new) end
        );
    end if;
    return (
        select coalesce(jsonb_agg(c.change order by m.no, c.no), '[]')
        from (
            select
                row_number() over (order by k.key collate "C"), k.key,
                p_path || case
                    when k.key !~ '^[A-Za-z_][A-Za-z0-9_-]*$' then '[' || to_json(k.key) || ']'
                    when p_path = '' then k.key
                    else '.' || k.key
                end,
                p_real_old -> k.key, p_real_new -> k.key, p_old -> k.key, p_new -> k.key
            from jsonb_object_keys(case v_type when 'object' then p_old || p_new end) as k (key)
            where p_real_old -> k.key is distinct from p_real_new -> k.key
            union all
            select
                i.no, '0', p_path || '[' || i.no || ']',
                p_real_old -> i.no, p_real_new -> i.no, p_old -> i.no, p_new -> i.no
            from generate_series(0, case when v_type = 'array' and not v_is_set
                then greatest(jsonb_array_length(p_old), jsonb_array_length(p_new))
            end - 1) as i (no)
            where p_real_old -> i.no is distinct from p_real_new -> i.no
            union all
            select
                pair.no, '0', p_path || '[' || coalesce(pair.new_no, pair.old_no) || ']',
                p_real_old -> pair.old_no, p_real_new -> pair.new_no, p_old -> pair.old_no,
                p_new -> pair.new_no
            from kl_internal.set_differences(p_real_old, p_real_new, p_schema)
                with ordinality as pair (old_no, new_no, no)
            where v_is_set
        ) as m (no, key, path, real_old, real_new, old, new)
        cross join lateral jsonb_array_elements(kl_internal.changes_below(
            m.path, m.real_old, m.real_new, m.old, m.new, kl_internal.member_schema(p_schema, m.key)
        )) with ordinality as c (change, no)
    );
end;
$$;

-- Return the array indexes of the elements that only one of the sets p_old and p_new has, with null
-- for the other side. If each set has exactly one unmatched element, and the two agree in more than
-- half of their fields, return both in one row. A diff then shows only the fields that differ.
create or replace function kl_internal.set_differences(p_old jsonb, p_new jsonb, p_schema jsonb)
returns table (old_no integer, new_no integer)
language sql immutable parallel safe rows 2
set search_path = pg_catalog, pg_temp
as $$
    with elements as materialized (
        select
            side.is_new, item.no::integer - 1 as no,
            kl_internal.plain_form(
                item.value, kl_internal.member_schema(p_schema, '0'), false, true
            ) as form
        from (values (false, p_old, p_new), (true, p_new, p_old)) as side (is_new, own, other)
        cross join jsonb_path_query(side.own, '$[*]') with ordinality as item (value, no)
        where item.value not in (select jsonb_path_query(side.other, '$[*]'))
    ),
    unmatched as materialized (
        select element.*
        from elements as element
        where not exists (
            select
            from elements as other
            where other.is_new <> element.is_new
                and coalesce(other.form, 'null') = coalesce(element.form, 'null')
        )
    ),
    pair as materialized (
        select old.no as old_no, new.no as new_no
        from unmatched as old
        join unmatched as new on new.is_new and not old.is_new
        where (select count(*) from unmatched) = 2 and (
            select avg((old.form -> name is not distinct from new.form -> name)::integer) > 0.5
            from kl_internal.member_names(old.form, new.form) as name
        )
    )
    select pair.old_no, pair.new_no from pair
    union all
    select
        case when not single.is_new then single.no end, case when single.is_new then single.no end
    from unmatched as single
    where not exists (select from pair)
    order by 1, 2;
$$;

-- Return the names of the top-level fields that differ between two revisions of an object, such as
-- attributes, status and dependencies. The value of an output is reported as "attributes".
create or replace function kl_internal.changed_parts(
    p_old              jsonb,
    p_old_provider     text,
    p_old_dependencies uuid,
    p_new              jsonb,
    p_new_provider     text,
    p_new_dependencies uuid
)
returns text[]
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select case m.key when 'value' then 'attributes' else m.key end
        from jsonb_object_keys(p_old || p_new) as m (key)
        where p_old -> m.key is distinct from p_new -> m.key and m.key <> '(abbreviated)'
        union all
        select 'provider' where p_old_provider is distinct from p_new_provider
        union all
        select 'dependencies' where p_old_dependencies is distinct from p_new_dependencies
        order by 1
    );
$$;

-- Return the value that a diff shows for p_part, an object's field other than attributes. Returns
-- null for a field that may hold secrets, such as "private".
create or replace function kl_internal.shown_part(
    p_part         text,
    p_document     jsonb,
    p_provider     text,
    p_state_id     uuid,
    p_dependencies uuid
)
returns jsonb
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when p_part = 'provider' then to_jsonb(p_provider)
        when p_part = 'dependencies' then (
            select coalesce(kl_internal.projected(d.dependencies), '[]')
                || coalesce(kl_internal.projected(d.depends_on), '[]')
            from kl_internal.dependency_sets as d
            where d.state_id = p_state_id and d.digest = p_dependencies
        )
        when p_part in ('status', 'type', 'deprecated')
            or jsonb_typeof(p_document -> p_part) in ('boolean', 'number')
            then p_document -> p_part
    end;
$$;
