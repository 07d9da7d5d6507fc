-- Follow an attribute path through p_value, and return how far it leads. p_value is an object's
-- attributes or, with p_is_shape, a shape (a reduced schema, see kl.import_provider_schemas).
-- p_path is like {"steps": ["ingress", 0, "from_port"], "is_lax": false}. An index stands for all
-- elements of its list. With is_lax, a list needs no index, as in a lax jsonpath.
-- With "is_optional": true, the user's query expects that some objects lack the attribute.
-- Here, a block is a JSON object with fixed keys: the top-level attributes, or a nested block. The
-- result has depth (the number of steps that succeeded), block (the last block in which a key was
-- looked up, or {} inside a map) and outcome, which is one of:
--
--   found         the path exists
--   masked        the path exists, and all or part of its value is masked
--   masked above  a parent of the value is masked
--   unset         a parent of the value is null, an empty string or an empty list
--   open          the key belongs to a map or a dynamic value, where any key may be missing
--   lacking       a block lacks the key
--   list          the step is a key, but the value is a list
--   single        a step remains, but the value is a string, a number or a boolean
--
-- Without a schema, the object itself and the elements of its lists count as blocks, which have
-- fixed keys. Any other JSON object may be a map. This function runs many times for each user
-- query. To be fast, it starts no query, and inherits its caller's search_path.
create or replace function kl_internal.follow_path(
    p_value    jsonb,
    p_path     jsonb,
    p_is_shape boolean default false,
    out depth   integer,
    out outcome text,
    out block   jsonb
)
language plpgsql immutable parallel safe
as $$
declare
    v_mask      constant text := '(sensitive value)';
    v_first_set constant jsonpath := 'strict $[*] ? (@.type() != "null")';
    v_steps     constant jsonb := p_path -> 'steps';
    v_values    jsonb := jsonb_build_array(p_value);
    v_value     jsonb;
    v_is_block  boolean := true;
    v_is_open   boolean := false;
begin
    for v_no in 0 .. jsonb_array_length(v_steps) - 1 loop
        depth := v_no;
        v_value := jsonb_path_query_first(v_values, v_first_set);
        if jsonb_typeof(v_value) = 'array' and p_path @> '{"is_lax": true}' then
            v_values := jsonb_path_query_array(v_values, '$[*][*]');
            v_value := jsonb_path_query_first(v_values, v_first_set);
            v_is_block := true;
        end if;

        if v_values ? v_mask then
            outcome := 'masked above';
        elsif v_value is null or v_value = '""' then
            outcome := 'unset';
        elsif jsonb_typeof(v_value) = 'array' then
            outcome := case
                when jsonb_typeof(v_steps -> v_no) = 'number' then null
                -- Do not report a missing index if the statement only tests whether the key exists,
                -- and the list has no objects. The operator ? also searches lists of strings.
                when p_path @> '{"is_optional": true}' and not v_values @? '$[*][*].*' then 'unset'
                else 'list'
            end;
            v_values := jsonb_path_query_array(v_values, '$[*][*]');
            v_is_block := true;
        elsif jsonb_typeof(v_value) <> 'object' then
            v_is_open := v_is_open or p_is_shape and v_value <> 'false'
                or starts_with(v_value #>> '{}', '(abbreviated ');
            outcome := case when v_is_open then 'open' else 'single' end;
        else
            v_is_open := v_is_open
                or case when p_is_shape then v_value ? '*' else not v_is_block end;
            block := case when v_is_open then '{}' else v_value end;
            v_values := jsonb_path_query_array(
                v_values, ('$[*].' || to_json(v_steps ->> v_no)::text)::jsonpath
            );
            v_is_block := false;
            if v_values = '[]' then
                outcome := case when v_is_open then 'open' else 'lacking' end;
            end if;
        end if;
        if outcome is not null then
            return;
        end if;
    end loop;
    depth := jsonb_array_length(v_steps);
    outcome := case when strpos(v_values::text, v_mask) > 0 then 'masked' else 'found' end;
end;
$$;

-- The first p_length steps of a path as text, such as ingress[0].from_port. A null p_length means
-- all steps.
create or replace function kl_internal.dotted_path(p_steps jsonb, p_length integer default null)
returns text
language sql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(
        case
            when jsonb_typeof(step.value) = 'number' then format('[%s]', step.value)
            when step.no = 1 then step.value #>> '{}'
            else '.' || (step.value #>> '{}')
        end,
        '' order by step.no
    )
    from jsonb_array_elements(p_steps) with ordinality as step (value, no)
    where p_length is null or step.no <= p_length;
$$;
