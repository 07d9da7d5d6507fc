create or replace function kl.import_provider_schemas(p_types jsonb)
returns table (source text, resource_types bigint, data_sources bigint)
language plpgsql volatile security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_added integer;
begin
    perform kl_internal.require_permission('state:write', p_everywhere => true);
    perform kl_internal.require_shapes(p_types);
    v_added := kl_internal.add_shapes(p_types, p_is_imported => true);
    perform kl_internal.record_event(null, 'import_provider_schemas', json_build_object(
        'providers', array(select distinct jsonb_path_query(p_types, '$[*].source') order by 1),
        'types', jsonb_array_length(p_types), 'added', v_added
    ));
    return query
    select
        given.source, count(*) filter (where given.mode = 'managed'),
        count(*) filter (where given.mode = 'data')
    from jsonb_to_recordset(p_types) as given (source text, mode text)
    group by given.source
    order by given.source;
end;
$$;

comment on function kl.import_provider_schemas(jsonb) is
'Add the attribute names of resource types and data sources, which decide what views mask.

kl provider import calls it. p_types: an array of objects with source (HOST/NAMESPACE/TYPE), mode
(managed or data), type, and shapes, an array with one shape for each release. A shape is true
(sensitive), false (a string, number or bool), "any", [SHAPE] (a list or set), {"*": SHAPE} (a map)
or {"NAME": SHAPE, ...}. The optional array attribute_types decides the columns of typed views. It
has {"NAME": TYPE, ...} for each release. A TYPE is "bool", "number", "string", ["string"] (a list
or set), {"NAME": TYPE, ...} (an object), [{"NAME": TYPE, ...}] (a list of one block) or "any".
Needs state:write for the whole installation, and is recorded in kl.events.
Raises: KL001, KL002, KL101, KL102.
Tags: private, repeatable.';

-- Raise KL001 unless p_types has the format that kl.import_provider_schemas documents.
create or replace function kl_internal.require_shapes(p_types jsonb)
returns void
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_valid_type    constant jsonpath := 'strict $ ? (
        @.source like_regex "^[^/]{1,255}/[^/]{1,100}/[^/]{1,100}$"
        && @.type like_regex "^.{1,255}$"
        && (@.mode == "managed" || @.mode == "data")
        && !exists(@.shapes[*] ? (@.type() != "object"))
    )';
    v_valid_types   constant jsonpath :=
        'strict $ ? (!exists(@.attribute_types[*] ? (@.type() != "object")))';
    v_invalid_shape constant jsonpath := 'strict $.shapes[*].** ? (
        @.type() == "null" || @.type() == "number" || @.type() == "string" && @ != "any"
        || @.type() == "array" && @.size() != 1
    )';
begin
    if jsonb_typeof(p_types) is distinct from 'array' or p_types @? 'strict $.**{100}' or exists (
        select
        from kl_internal.members(p_types) as given
        where (given.value @? v_valid_type and not given.value @? v_invalid_shape) is not true
            or given.value ? 'attribute_types' and not given.value @? v_valid_types
    ) then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = 'types must be an array of objects with valid source, mode, type and shapes';
    end if;
end;
$$;

-- Store the types of an imported schema, or (if p_is_imported is false) of the schemas that ship
-- with Kilolock. Returns the number of rows added to type_shapes.
create or replace function kl_internal.add_shapes(p_types jsonb, p_is_imported boolean)
returns integer
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_types        text[];
    v_marked_types text[];
begin
    perform kl_internal.block_fillers();
    insert into kl_internal.attribute_types (type, digest, releases)
    select given.type, kl_internal.text_digest(given.attribute_types::text), given.attribute_types
    from jsonb_to_recordset(p_types) as given (mode text, type text, attribute_types jsonb)
    where given.mode = 'managed' and given.attribute_types <> '[]'
    on conflict do nothing;

    with added as (
        insert into kl_internal.type_shapes (type, mode, source, digest, is_imported, marks, shapes)
        select
            given.type, given.mode, kl_internal.common_name(given.source),
            kl_internal.text_digest(given.shapes::text), p_is_imported,
            (
                select coalesce(jsonb_agg(distinct mark.path), '[]')
                from jsonb_array_elements(given.shapes) as shape
                cross join lateral kl_internal.sensitive_paths(shape.value) as mark (path)
                where given.shapes @? 'strict $.** ? (@ == true)'
            ),
            given.shapes
        from jsonb_to_recordset(p_types) as given (source text, mode text, type text, shapes jsonb)
        on conflict do nothing
        returning type, kl_internal.has_new_marks(null, type, marks)
    )
    select
        coalesce(array_agg(added.type), '{}'),
        array_agg(added.type) filter (where added.has_new_marks)
    into v_types, v_marked_types
    from added;
    perform kl_internal.follow_schemas(null, v_types, v_marked_types);
    return cardinality(v_types);
end;
$$;

-- Return the path of each sensitive attribute in a shape (see kl.import_provider_schemas). The
-- format is that of Terraform's sensitive paths, with the step {} for any element.
create or replace function kl_internal.sensitive_paths(p_shape jsonb)
returns setof jsonb
language sql immutable
as $$
    with recursive parts (path, shape) as (
        select '[]'::jsonb, p_shape
        union all
        select
            part.path || case
                when member.key <> '*'
                    then jsonb_build_object('type', 'get_attr', 'value', member.key)
                else '{}'
            end,
            member.value
        from parts as part
        cross join lateral kl_internal.members(part.shape) as member
        where member.value @? 'strict $.** ? (@ == true)'
    )
    select part.path from parts as part where part.shape = 'true';
$$;
