-- These functions compute the differences between two revisions of an object, for diffs and
-- timelines.

-- The attributes of a revision, or the value of an output. They contain secrets, so only compare
-- them. Null if there is no such revision.
create or replace function kl_internal.unmasked_values(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
begin
    return (
        select coalesce(
            coalesce(object.abbreviated, kl_internal.projected(object.body)) -> case
                when starts_with(object.address, 'output.') then 'value'
                else 'attributes'
            end,
            'null'
        )
        from kl_internal.object_of(p_state_id, p_id) as object
    );
end;
$$;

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
    if p_type <> ''
        and v_changes @? '$[*] ? (@.path like_regex "[[][0-9]" || @.old.type() == "array")'
    then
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
    v_type constant text := jsonb_typeof(p_old);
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
    elsif v_type = 'array' then
        return kl_internal.changes_of_array(p_path, p_real_old, p_real_new, p_old, p_new, p_schema);
    end if;
    return (
        select coalesce(jsonb_agg(below.change order by field.key collate "C", below.no), '[]')
        from jsonb_object_keys(p_old || p_new) as field (key)
        cross join lateral jsonb_array_elements(kl_internal.changes_below(
            kl_internal.field_path(p_path, field.key), p_real_old -> field.key,
            p_real_new -> field.key, p_old -> field.key, p_new -> field.key,
            kl_internal.member_schema(p_schema, field.key)
        )) with ordinality as below (change, no)
        where p_real_old -> field.key is distinct from p_real_new -> field.key
    );
end;
$$;

-- changes_below for two arrays. A path has an element's new index, or the old one if it is removed.
-- A new order is a change of the array itself, unless that is a set. It shows both arrays if
-- nothing else differs. Otherwise, the unchanged elements would bury the changed ones.
create or replace function kl_internal.changes_of_array(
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
    v_changes      jsonb;
    v_is_reordered boolean;
begin
    with elements as materialized (
        select element.*, coalesce(element.new_no, element.old_no) as no
        from kl_internal.matched_elements(p_real_old, p_real_new, p_schema) as element
    )
    select
        (
            select jsonb_agg(below.change order by element.no, element.new_no nulls first, below.no)
            from elements as element
            cross join lateral jsonb_array_elements(kl_internal.changes_below(
                format('%s[%s]', p_path, element.no), p_real_old -> element.old_no,
                p_real_new -> element.new_no, p_old -> element.old_no, p_new -> element.new_no,
                kl_internal.member_schema(p_schema, '0')
            )) with ordinality as below (change, no)
            where not element.is_equal
        ),
        (
            select array_agg(kept.old_no order by kept.new_no)
                <> array_agg(kept.old_no order by kept.old_no)
            from elements as kept
            where num_nulls(kept.old_no, kept.new_no) = 0
        )
    into v_changes, v_is_reordered;

    if v_is_reordered is not true or kl_internal.is_set(p_schema) then
        return coalesce(v_changes, '[]');
    elsif v_changes is null then
        return jsonb_build_array(jsonb_build_object('path', p_path, 'old', p_old, 'new', p_new));
    end if;
    return jsonb_build_object('path', p_path, 'old', '(old order)', 'new', '(new order)')
        || v_changes;
end;
$$;

-- The path of the field p_key of the object at p_path. Inlined.
create or replace function kl_internal.field_path(p_path text, p_key text)
returns text
language sql stable parallel safe
as $$
    select p_path || case
        when p_key !~ '^[A-Za-z_][A-Za-z0-9_-]*$' then '[' || pg_catalog.to_json(p_key)::text || ']'
        when p_path = '' then p_key
        else '.' || p_key
    end;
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
