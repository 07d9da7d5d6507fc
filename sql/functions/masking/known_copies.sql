-- The rule: a known copy of a masked input is masked, whatever its value. mask_copies finds a copy
-- only while it equals the input. But a provider may reformat its copy, and it refreshes only the
-- copy, so a secret that was rotated by hand would show there.
--
--     the input            the provider's copy  what is masked in the copy
--     helm_release.values  metadata.values      the whole string
--     manifest.data.pin    object.data.pin      that field; the rest of the object stays readable

-- Common types whose provider copies inputs to other attributes, with a list of rules for each. If
-- a value at one of the JSON paths in "inputs" is masked, each of "copies" is masked as a whole. A
-- dotted name, such as metadata.values, is a field of a nested block. Inlined.
--
-- The Helm provider itself hides the values of set_sensitive in metadata.values, unless their name
-- has an index or an escape.
create or replace function kl_internal.known_copies()
returns jsonb
language sql immutable parallel safe
as $$
    select '{
        "aws_iam_policy_document": [{
            "inputs": [
                "$.override_json", "$.override_policy_documents",
                "$.source_json", "$.source_policy_documents"
            ],
            "copies": ["json", "minified_json"]
        }],
        "helm_release": [
            {
                "inputs": ["$.values", "$.set", "$.set_list"],
                "copies": ["manifest", "metadata.notes", "metadata.values", "resources"]
            },
            {"inputs": ["$.set_sensitive"], "copies": ["manifest", "metadata.notes", "resources"]},
            {
                "inputs": ["$.set_sensitive[*] ? (@.name like_regex \"[^\\\\w.-]\")"],
                "copies": ["metadata.values"]
            }
        ],
        "kubectl_manifest": [{"inputs": ["$.yaml_body"], "copies": ["yaml_body_parsed"]}]
    }'::jsonb;
$$;

-- Return p_shown with the copies masked that known_copies lists for p_type. p_clear has the
-- unmasked attributes, and p_shown the attributes as masked so far.
create or replace function kl_internal.mask_known_copies(p_clear jsonb, p_shown jsonb, p_type text)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_names text[];
begin
    for v_names in
        select string_to_array(copy.name, '.')
        from jsonb_array_elements(kl_internal.known_copies() -> p_type) as rule
        cross join jsonb_array_elements_text(rule -> 'copies') as copy (name)
        where exists (
            select
            from jsonb_array_elements_text(rule -> 'inputs') as input (path)
            where jsonb_path_query_array(p_shown, input.path::jsonpath)
                <> jsonb_path_query_array(p_clear, input.path::jsonpath)
        )
    loop
        p_shown := kl_internal.mask_path(p_shown, to_jsonb(array_remove(array[
            jsonb_build_object('type', 'get_attr', 'value', v_names[1]),
            case when jsonb_typeof(p_shown -> v_names[1]) = 'array' then '{}'::jsonb end,
            case when v_names[2] is not null then
                jsonb_build_object('type', 'get_attr', 'value', v_names[2])
            end
        ], null)));
    end loop;
    return p_shown;
end;
$$;

-- Return the attributes p_shown of a kubernetes_manifest with the copies of the masked fields of
-- "manifest" masked in "object", which has the live values. p_clear has the unmasked attributes.
create or replace function kl_internal.mask_live_object(p_clear jsonb, p_shown jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    -- kubectl apply repeats the whole object in this annotation.
    v_last_applied constant jsonb := '[
        {"type": "get_attr", "value": "metadata"}, {"type": "get_attr", "value": "annotations"},
        {"type": "get_attr", "value": "kubectl.kubernetes.io/last-applied-configuration"}
    ]';
    v_path         constant text[] := kl_internal.unwrapped_path(p_shown, 'object');
begin
    if (p_shown -> 'manifest' <> p_clear -> 'manifest' and p_shown ? 'object') is not true then
        return p_shown;
    end if;
    return jsonb_set(p_shown, v_path, kl_internal.mask_path(kl_internal.mask_same_places(
        p_shown #> v_path,
        p_clear #> kl_internal.unwrapped_path(p_clear, 'manifest'),
        p_shown #> kl_internal.unwrapped_path(p_shown, 'manifest')
    ), v_last_applied));
end;
$$;

-- The path to the value of a dynamically typed attribute. A state wraps that value, and the plan of
-- a review does not. Inlined.
create or replace function kl_internal.unwrapped_path(p_attributes jsonb, p_name text)
returns text[]
language sql immutable parallel safe
as $$
    select case
        when kl_internal.is_dynamic(p_attributes -> p_name) then array[p_name, 'value']
        else array[p_name]
    end;
$$;

-- Return p_copy with its strings and numbers masked wherever p_shown masks the input p_clear. The
-- order of a list can change, so an element of the input is paired with the copy's element of the
-- same "name". An element of the copy without such a partner is paired with all of the input's.
create or replace function kl_internal.mask_same_places(p_copy jsonb, p_clear jsonb, p_shown jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_kinds   constant text[] := array[jsonb_typeof(p_copy), jsonb_typeof(p_shown)];
    v_element jsonb;
    v_names   jsonb;
    v_name    jsonb;
begin
    if (p_clear <> p_shown) is not true then
        return p_copy;
    elsif v_kinds = '{object,object}' then
        return p_copy || (
            select coalesce(jsonb_object_agg(field.key, kl_internal.mask_same_places(
                field.value, p_clear -> field.key, p_shown -> field.key
            )), '{}')
            from jsonb_each(p_copy) as field
            where p_clear -> field.key <> p_shown -> field.key
        );
    elsif v_kinds <> '{array,array}' then
        return kl_internal.mask_values(p_copy, jsonb_build_object(
            'values', array(select distinct kl_internal.hidden_values(p_copy, 'null'))
        ));
    end if;

    v_names := jsonb_path_query_array(p_clear, '$[*].name');
    for v_copy_no in 0 .. jsonb_array_length(p_copy) - 1 loop
        v_element := p_copy -> v_copy_no;
        v_name := case when v_names @> (v_element -> 'name') then v_element -> 'name' end;
        for v_no in 0 .. jsonb_array_length(p_clear) - 1 loop
            continue when p_clear -> v_no = p_shown -> v_no or p_clear -> v_no -> 'name' <> v_name;
            v_element := kl_internal.mask_same_places(v_element, p_clear -> v_no, p_shown -> v_no);
        end loop;
        p_copy := jsonb_set(p_copy, array[v_copy_no::text], v_element);
    end loop;
    return p_copy;
end;
$$;
