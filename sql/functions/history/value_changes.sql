-- The differences between two contents of an object, as diffs and timelines show it.

-- The paths where the attributes differ: [{"path": "a.b[0]", "old": ..., "new": ...}]. old or new
-- is missing if that side does not have the path. Call it with column compared of
-- kl_internal.contents, so that it compares the real values, and reports the masked ones.
create or replace function kl_internal.value_changes(p_type text, p_old jsonb, p_new jsonb)
returns jsonb
language sql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helper
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.changes_below(
        case p_type when '' then 'value' else '' end, p_old -> 0, p_new -> 0, p_old -> 1, p_new -> 1
    );
$$;

-- It descends only where both sides are shown, so a path never has a key of a masked value.
create or replace function kl_internal.changes_below(
    p_path     text,
    p_real_old jsonb,
    p_real_new jsonb,
    p_old      jsonb,
    p_new      jsonb
)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- planning would take longer than the work
set jit = off
as $$
declare
    v_type text := jsonb_typeof(p_old);
begin
    if v_type is distinct from jsonb_typeof(p_new) or v_type not in ('object', 'array') then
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
                row_number() over (order by k.key collate "C"),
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
                i.no, p_path || '[' || i.no || ']',
                p_real_old -> i.no, p_real_new -> i.no, p_old -> i.no, p_new -> i.no
            from generate_series(0, case v_type
                when 'array' then greatest(jsonb_array_length(p_old), jsonb_array_length(p_new))
            end - 1) as i (no)
            where p_real_old -> i.no is distinct from p_real_new -> i.no
        ) as m (no, path, real_old, real_new, old, new)
        cross join lateral jsonb_array_elements(
            kl_internal.changes_below(m.path, m.real_old, m.real_new, m.old, m.new)
        ) with ordinality as c (change, no)
    );
end;
$$;

-- The fields that differ: attributes (or the value of an output), status, dependencies and so on.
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

-- The displayable value of a field other than attributes. Some, such as private, may hold secrets.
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
