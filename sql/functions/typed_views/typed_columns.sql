-- Insert the columns that a typed view lacks into the table typed_columns. Returns warnings about
-- attributes that get no column, or whose data type differs between provider releases. Existing
-- columns are never changed, because analysts' own views depend on them.
create or replace function kl_internal.add_typed_columns(p_view kl_internal.typed_views)
returns setof text
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_max_columns constant integer := 1500;  -- PostgreSQL allows 1,600
    v_count       integer := (
        select count(*) from kl_internal.typed_columns as shown where shown.type = p_view.type
    );
    v_wanted      record;
    v_omitted     text[] := '{}';
begin
    for v_wanted in
        select wanted.*, shown.sql_type as shown_type
        from kl_internal.wanted_columns(p_view.included_types) as wanted
        left join kl_internal.typed_columns as shown
            on shown.type = p_view.type and shown.name = wanted.name and shown.keys = wanted.keys
        order by cardinality(wanted.keys), wanted.keys collate "C"
    loop
        if v_wanted.shown_type is null then
            insert into kl_internal.typed_columns (type, name, no, sql_type, is_mixed, keys, steps)
            select
                p_view.type, v_wanted.name, v_count + 1, v_wanted.sql_type, v_wanted.is_mixed,
                v_wanted.keys, v_wanted.steps
            where v_wanted.name is not null and v_count < v_max_columns
            on conflict do nothing;
            if not found then
                v_omitted := v_omitted || left(array_to_string(v_wanted.keys, '.'), 100);
                continue;
            end if;
            v_count := v_count + 1;
            if v_wanted.is_mixed then
                return next format(
                    'the provider''s releases disagree on the type of %s, so the column is jsonb',
                    v_wanted.name
                );
            end if;
        elsif v_wanted.shown_type not in ('jsonb', v_wanted.sql_type) then
            return next format(
                'the provider''s releases disagree on the type of %s. The column stays %s: other'
                    ' values are null, and _unreadable names the column; read them from inventory',
                v_wanted.name, v_wanted.shown_type
            );
        end if;
    end loop;
    if v_omitted <> '{}' then
        return next format(
            'no column for %s, because the name is unusable or taken, or the view has %s'
                ' attributes; read them from inventory',
            kl_internal.first_names(v_omitted), v_max_columns
        );
    end if;
end;
$$;

-- The columns that a view needs for all known provider releases: one for each attribute, and one
-- for each field of a nested block that occurs at most once. Nesting stops at three levels, because
-- some types would exceed PostgreSQL's column limit.
-- - is_mixed: the releases disagree on the data type, so the column is jsonb.
-- - keys, steps: the attribute's path without and with list indexes, as in {a,b} and ["a", 0, "b"].
-- - is_array_of_one: some release stores the value as an array of one block.
-- - is_collection: in some release, the value may be a list or a map.
create or replace function kl_internal.wanted_columns(p_types text[])
returns table (
    name text, sql_type text, is_mixed boolean, keys text[], steps jsonb, is_array_of_one boolean,
    is_collection boolean
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return query
    with recursive fields (keys, steps, type) as (
        select '{}'::text[], '[]'::jsonb, release from kl_internal.known_types(p_types) as release
        union all
        select
            block.keys || member.key,
            block.steps || case jsonb_typeof(block.type)
                when 'array' then jsonb_build_array(0, member.key)
                else jsonb_build_array(member.key)
            end,
            member.value
        from fields as block
        cross join lateral kl_internal.members(coalesce(block.type -> 0, block.type)) as member
        where cardinality(block.keys) < 3 and member.key is not null
    )
    select
        kl_internal.column_name(field.keys),
        case count(distinct mapped.sql_type) when 1 then min(mapped.sql_type) else 'jsonb' end,
        count(distinct mapped.sql_type) > 1,
        field.keys, (array_agg(field.steps order by field.steps))[1],
        bool_or(field.type @> '[{}]'), bool_or(field.type in ('"any"', '["string"]'))
    from fields as field
    cross join lateral (
        select case field.type
            when '"bool"' then 'boolean'
            when '"number"' then 'numeric'
            when '"string"' then 'text'
            when '["string"]' then 'text[]'
            else 'jsonb'
        end
    ) as mapped (sql_type)
    where field.keys <> '{}'
    group by field.keys;
end;
$$;

-- Return the column name for an attribute path, or null if it is unusable: {a,b} becomes a__b.
-- Every typed view already has the five columns listed below, so an attribute with one of their
-- names gets a trailing underscore: {region} becomes region_. Every view also has columns such as
-- _type. They need no such rule, because usable_name rejects a leading underscore. Inlined.
create or replace function kl_internal.column_name(p_keys text[])
returns text
language sql stable
as $$
    select case
        when p_keys in ('{state_name}', '{address}', '{account}', '{region}', '{tags}')
            then p_keys[1] || '_'
        else kl_internal.usable_name(array_to_string(p_keys, '__'))
    end;
$$;

-- The name for a view or a column, or null if it has characters that no provider uses. PostgreSQL
-- truncates names to 63 bytes, and long names often differ only at the end, so a digest replaces
-- the middle of a longer name.
create or replace function kl_internal.usable_name(p_name text)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_name !~ '^[A-Za-z0-9][A-Za-z0-9_-]*$' then
        return null;
    elsif length(p_name) <= 63 then
        return p_name;
    end if;
    return concat_ws(
        '_', left(p_name, 24), left(kl_internal.text_digest(p_name)::text, 6), right(p_name, 31)
    );
end;
$$;

-- Return the attributes of p_types that can get no column, because their data type is unknown.
-- Some imported schemas are stored with only the names of their attributes.
create or replace function kl_internal.untyped_attributes(p_types text[])
returns text[]
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
begin
    return array(
        select jsonb_object_keys(jsonb_array_elements(known.shapes))
        from kl_internal.type_shapes as known
        where known.type = any (p_types) and known.mode = 'managed' and known.is_imported
        except
        select jsonb_object_keys(release) from kl_internal.known_types(p_types) as release
        order by 1
    );
end;
$$;
