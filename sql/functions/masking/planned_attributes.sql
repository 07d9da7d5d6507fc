-- A plan and a state represent attributes differently. These functions give a planned object the
-- form of a stored one, and list its changed and unknown attributes, for mask_plans.sql.

-- The names of a resource type's dynamically typed attributes. A plan does not identify them, but a
-- state wraps them as {"type", "value"}. So look for that wrapper in up to 20 stored objects,
-- except for two types whose attributes are hard-coded.
create or replace function kl_internal.dynamic_attributes(p_type text)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select case
        when kl_internal.known_dynamic_attributes() ? p_type then array(
            select jsonb_array_elements_text(kl_internal.known_dynamic_attributes() -> p_type)
        )
        else array(
            select distinct a.key
            from (
                -- Read kl_internal.objects, because resource_cache may not have a recent upload
                -- yet.
                select object.body, object.abbreviated
                from kl_internal.blocks as block
                cross join lateral (
                    select object.body, object.abbreviated
                    from kl_internal.objects as object
                    where object.state_id = block.state_id and object.block = block.digest
                        and object.closed_no is null
                    limit 20
                ) as object
                where block.type = p_type and block.mode = 'managed'
                limit 20
            ) as stored
            cross join lateral kl_internal.members(
                coalesce(stored.abbreviated, kl_internal.projected(stored.body)) -> 'attributes'
            ) as a
            where case
                when jsonb_typeof(a.value -> 'type') = 'array'
                    or a.value ->> 'type' in ('string', 'number', 'bool')
                then kl_internal.is_dynamic(a.value)
            end
        )
    end;
$$;

-- The dynamically typed attributes of two common resource types. Inlined.
create or replace function kl_internal.known_dynamic_attributes()
returns jsonb
language sql immutable parallel safe
as $$
    select '{
        "kubernetes_manifest": ["manifest", "object"],
        "terraform_data": ["input", "output", "triggers_replace"]
    }'::jsonb;
$$;

-- Convert planned attributes to the format of a stored object, so that the same SQL expression
-- works on both. The attributes named in p_dynamic get the wrapper {"type", "value"}.
create or replace function kl_internal.as_stored(p_attributes jsonb, p_dynamic text[])
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name text;
    v_kind text;
begin
    foreach v_name in array p_dynamic loop
        v_kind := coalesce(jsonb_typeof(p_attributes -> v_name), 'null');
        continue when v_kind = 'null';
        p_attributes := jsonb_set(p_attributes, array[v_name], jsonb_build_object(
            'value', p_attributes -> v_name,
            'type', case
                when v_kind in ('string', 'number') then v_kind
                when v_kind = 'boolean' then 'bool'
                -- The exact type is unknown: a plan does not tell a list from a set, or a map from
                -- an object.
                else 'dynamic'
            end
        ));
    end loop;
    return jsonb_build_object('attributes', p_attributes);
end;
$$;

-- The names of the attributes that a change sets to a different or unknown value. p_unknown has the
-- paths of the unknown values. Policies need this list, because they cannot compare masked values.
create or replace function kl_internal.changed_by_plan(
    p_before  jsonb,
    p_after   jsonb,
    p_unknown jsonb
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select attribute.key
        from kl_internal.members(p_after) as attribute
        where attribute.value <> coalesce(p_before -> attribute.key, 'null')
        union
        select pending.path ->> 0 from jsonb_array_elements(p_unknown) as pending (path)
        order by 1
    );
$$;

-- The paths of unknown values in dotted form: ["tags", "Name"] becomes tags.Name. A path into a
-- masked value would reveal that value's keys, so it is cut to the attribute's name. p_masked has
-- the masked new attributes, and p_dynamic the names of the dynamically typed ones.
create or replace function kl_internal.unknown_paths(
    p_unknown jsonb,
    p_masked  jsonb,
    p_dynamic text[]
)
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(array_agg(distinct case
        when jsonb_typeof(p_masked #> trim_array(stored.steps, 1)) in ('object', 'array')
            then array_to_string(stored.steps, '.')
        else stored.steps[1]
    end), '{}')
    from jsonb_array_elements(p_unknown) as u (path)
    cross join lateral (
        select array(select jsonb_array_elements_text(u.path)) offset 0
    ) as p (steps)
    cross join lateral (
        select case
            when p.steps[1] = any (p_dynamic) then array[p.steps[1], 'value'] || p.steps[2:]
            else p.steps
        end
    ) as stored (steps);
$$;
