-- Put a comment on each column of a typed view whose obvious use gives a wrong result. An ordinary
-- SQL client shows column comments, but gets none of the warnings of kl query.

-- Add the comments that a typed view lacks. This works while the view is in use, because COMMENT ON
-- does not wait for its queries. An existing comment is replaced only if it is a text that the
-- command `kld views` writes, so a user's own stays.
create or replace function kl_internal.describe_typed_view(p_view kl_internal.typed_views)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '100ms'
as $$
declare
    v_view    constant regclass := format('types.%I', p_view.name);
    v_present constant text := obj_description(v_view, 'pg_class');
    v_wanted  constant text := format(
        'The rows of kl.inventory of the type %s.', array_to_string(p_view.included_types, ' or ')
    );
    v_column  record;
begin
    if v_present is null or v_present <> v_wanted
        and v_present ~ '^The rows of kl\.inventory of the type \w+( or \w+)*\.$'
    then
        execute format('comment on view %s is %L', v_view, v_wanted);
    end if;
    for v_column in
        select wanted.name, wanted.comment
        from kl_internal.wanted_comments(p_view) as wanted
        join pg_attribute as existing
            on existing.attrelid = v_view and existing.attname = wanted.name::name
        cross join lateral col_description(v_view, existing.attnum) as present (comment)
        where wanted.comment <> coalesce(present.comment, '')
            and (present.comment is null or present.comment = any (wanted.replaces))
    loop
        execute format('comment on column %s.%I is %L', v_view, v_column.name, v_column.comment);
    end loop;
end;
$$;

-- The comment that each column of a typed view should have; empty if it needs none. replaces: the
-- generated texts that may be overwritten. They have another wording, or date from when fewer
-- releases of the provider were known.
create or replace function kl_internal.wanted_comments(p_view kl_internal.typed_views)
returns table (name text, comment text, replaces text[])
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_dynamic constant text[] := kl_internal.wrapped_attributes(p_view.included_types);
begin
    return query
    select
        shown.name,
        concat_ws(' ', sentence.origin, case
            when shown.sql_type = 'text[]' then sentence.list
            when shown.sql_type <> 'jsonb' then null
            when cardinality(shown.keys) = 1 and shown.keys[1] = any (v_dynamic)
                then sentence.wrapper
            when wanted.is_array_of_one then sentence.block
            when wanted.is_collection then sentence.collection
        end),
        array[sentence.origin, concat_ws(' ', sentence.origin, sentence.collection)]
    from kl_internal.typed_columns as shown
    left join kl_internal.wanted_columns(p_view.included_types) as wanted
        on wanted.keys = shown.keys
    cross join lateral (
        select
            case when shown.name <> array_to_string(shown.keys, '__')
                then format('The attribute %s.', array_to_string(shown.keys, '.'))
            end as origin,
            'An empty list is null, so a negated condition misses it. Write "is null", or'
                ' "(CONDITION) is not true".' as list,
            'An empty list or map is null, so a negated condition misses it. Write "is null", or'
                ' "(CONDITION) is not true".' as collection,
            format(
                'A single block, as an array of one element, or null if the array is empty. To'
                    ' read a field, use %s%I -> 0 ->> ''FIELD''.',
                case when cardinality(shown.keys) < 3
                    then format('the column %s__FIELD, or ', array_to_string(shown.keys, '__'))
                end,
                shown.name
            ) as block,
            format(
                'A value of dynamic type, which is stored inside {value, type}. To read a field,'
                    ' use %I -> ''value'' ->> ''FIELD''.', shown.name
            ) as wrapper
    ) as sentence
    where shown.type = p_view.type
    union all
    select
        hidden.attribute,
        format(
            'The column %1$s of kl.inventory. The resource''s own attribute %1$s is in the column'
                ' %2$s.', hidden.attribute, hidden.column_name
        ),
        '{}'
    from kl_internal.shadowed_attributes as hidden
    where hidden.type = p_view.type
    union all
    select '_unreadable', 'The columns whose value is masked, or does not fit the column.', '{}';
end;
$$;

-- The top-level attributes of p_types whose type is dynamic in a known schema.
create or replace function kl_internal.wrapped_attributes(p_types text[])
returns text[]
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select jsonb_path_query(known.shapes, 'strict $[*].keyvalue() ? (@.value == "any").key')
            #>> '{}'
        from kl_internal.type_shapes as known
        where known.type = any (p_types) and known.mode = 'managed'
        union
        select attribute.value ->> 'name'
        from kl_internal.resource_schemas as cached
        cross join kl_internal.members(cached.schema #> '{block,attributes}') as attribute
        where cached.type = any (p_types) and attribute.value ->> 'type' = 'dynamic'
    );
$$;

-- The attributes that have the same name as a column that every typed view has, such as region. The
-- attribute's own column gets a trailing underscore: region_ (kl_internal.column_name).
create or replace view kl_internal.shadowed_attributes as
select shown.type, shown.keys[1] as attribute, shown.name as column_name
from kl_internal.typed_columns as shown
where shown.name = shown.keys[1] || '_';
