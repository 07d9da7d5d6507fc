-- A typed view, types.TYPE, is kl.inventory for one type, with a column for each attribute.
-- Only kld views and kld restore call these functions, as kl_owner, so no request ever runs DDL.

-- Create the view of a type, or add the columns that it lacks. Each call needs its own transaction,
-- because a replaced view stays locked until the commit.
-- outcome: created, extended, unchanged, "no schema" (no provider schema of the type is known), or
-- skipped (warnings has the reason). Raises: KL001.
create or replace function kl_internal.renew_typed_view(
    p_type       text,
    out outcome  text,
    out warnings text[]
)
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_view    constant kl_internal.typed_views :=
        (p_type, kl_internal.usable_name(p_type), kl_internal.included_types(p_type));
    v_untyped constant text[] := kl_internal.untyped_attributes(v_view.included_types);
    v_before  text;
    v_exists  boolean;
begin
    warnings := '{}';
    if not exists (select from kl_internal.known_types(v_view.included_types, 'id')) then
        outcome := 'no schema';
        return;
    elsif v_view.name is null then
        raise invalid_name using message = 'the name is unusable for a view; query inventory';
    end if;

    lock table kl_internal.typed_views in share row exclusive mode;  -- serializes concurrent calls
    perform kl_internal.prepare_types_schema();
    v_before := kl_internal.typed_view_query(p_type);
    v_exists := to_regclass(format('types.%I', v_view.name)) is not null;
    if v_exists and v_before is null then
        raise duplicate_table using message = format(
            'types.%I exists, but kld views did not create it; rename it', v_view.name
        );
    end if;

    insert into kl_internal.typed_views values (v_view.*)
    on conflict (type) do update set included_types = excluded.included_types;
    warnings := array(select kl_internal.add_typed_columns(v_view));
    if v_untyped <> '{}' then
        warnings := warnings || format(
            'no column for %s, because the stored schema has no types; repeat kl provider import',
            kl_internal.first_names(v_untyped)
        );
    end if;

    -- Replace the view only if its query has changed. Even an identical replacement can cancel the
    -- queries on a replica.
    if v_exists and v_before = kl_internal.typed_view_query(p_type) then
        outcome := 'unchanged';
    else
        perform kl_internal.write_typed_view(v_view);
        outcome := case when v_exists then 'extended' else 'created' end;
    end if;
    perform kl_internal.describe_typed_view(v_view);
exception
    when lock_not_available then
        outcome := 'skipped';
        warnings := array['the view is busy, because a transaction uses it; repeat the command'];
    -- This function raises the first two errors itself. The others mean that an administrator has
    -- altered the view, or given it another owner.
    when invalid_name or duplicate_table or invalid_table_definition or wrong_object_type
        or insufficient_privilege
    then
        outcome := 'skipped';
        warnings := array[sqlerrm];
end;
$$;

-- Create the schema "types", or check that kl_owner owns it. Another owner could replace any view
-- in it, and so forge the results of an audit. Raises: KL001.
create or replace function kl_internal.prepare_types_schema()
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
as $$
declare
    v_owner constant name := (
        select pg_get_userbyid(schema.nspowner)
        from pg_namespace as schema
        where schema.nspname = 'types'
    );
begin
    if v_owner is null and not has_database_privilege(current_database(), 'create') then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = format(
                'cannot create the schema types; the owner of the database must run: grant create'
                    ' on database %I to kl_owner', current_database()
            );
    elsif v_owner is null then
        create schema types;
        comment on schema types is 'One view for each resource type. kld views adds missing ones.';
    elsif v_owner <> 'kl_owner' then
        raise exception using
            errcode = 'KL001', detail = '{}',
            message = format(
                'the schema types belongs to the role %s, not to kl_owner; rename it, and run:'
                    ' kld views', v_owner
            );
    end if;
    if not has_schema_privilege('kl_analyst', 'types', 'usage') then
        grant usage on schema types to kl_analyst, kl_server;
    end if;
end;
$$;

create or replace function kl_internal.write_typed_view(p_view kl_internal.typed_views)
returns void
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set lock_timeout = '100ms'  -- further queries of the view would queue behind us
as $$
declare
    v_name constant text := format('types.%I', p_view.name);
begin
    execute format(
        'create or replace view %s as %s', v_name, kl_internal.typed_view_query(p_view.type)
    );
    execute format('grant select on %s to kl_analyst, kl_server', v_name);
end;
$$;

-- Build the SELECT statement of p_type's view from the tables typed_views and typed_columns.
-- Returns null if the type is not in typed_views. The statement uses only the view and functions of
-- typed_values.sql, which every release must keep.
create or replace function kl_internal.typed_view_query(p_type text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_columns constant text := (
        select string_agg(
            format(
                ', kl_internal.as_%s(%s) as %I',
                case
                    when shown.is_mixed then 'mixed_jsonb'
                    else replace(shown.sql_type, '[]', '_array')
                end,
                case cardinality(shown.keys)
                    when 1 then format('object.properties -> %L', shown.keys[1])
                    else format('kl_internal.block_field(object.properties, %L)', shown.keys)
                end,
                shown.name
            ),
            '' order by shown.no
        )
        from kl_internal.typed_columns as shown
        where shown.type = p_type
    );
begin
    return (
        select format(
            'select object.state_name, object.address, object.account, object.region, object.tags,'
                ' object.state_id as _state_id, object.type as _type,'
                ' object.deposed_key as _deposed_key,'
                ' kl_internal.unreadable_columns(%L, object.properties, object.has_hidden_tags)'
                ' as _unreadable%s'
                ' from kl_internal.typed_objects as object where object.type = any (%L)',
            view.type, v_columns, view.included_types
        )
        from kl_internal.typed_views as view
        where view.type = p_type
    );
end;
$$;
