-- Move open drift between the kinds "changed" and "ignored". Returns how many objects moved.
create or replace function kl_internal.apply_drift_rules(p_state_id uuid)
returns bigint
language sql volatile
set search_path = pg_catalog, pg_temp
set jit = off
as $$
    with moved as (
        update kl_internal.drift as drift
        set kind = case drift.kind when 'changed' then 'ignored' else 'changed' end
        where drift.open_state = p_state_id and case
            when drift.kind = 'ignored' then not kl_internal.is_ignored(
                p_state_id, drift.address, drift.before_id,
                coalesce(drift.reported_id, drift.after_id)
            )
            when drift.kind = 'changed' and exists (
                select from kl_internal.drift_rules as rule where rule.state_id = p_state_id
            ) then kl_internal.is_ignored(
                p_state_id, drift.address, drift.before_id,
                coalesce(drift.reported_id, drift.after_id)
            )
        end
        returning drift.id
    )
    select count(*) from moved;
$$;

-- Whether rules cover every argument that differs between two objects.
create or replace function kl_internal.is_ignored(
    p_state_id uuid,
    p_address  text,
    p_old      bigint,
    p_new      bigint
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- a cached plan may date from when the table was small
as $$
declare
    v_block   text := regexp_replace(p_address, '\[(-?\d+|"([^"\\]|\\.)*")\]', '', 'g');
    v_pattern text;
    v_old     jsonb;
    v_new     jsonb;
    v_schema  jsonb;
    v_rest    jsonb;
begin
    select '^(' || string_agg(r.pattern, '|') || ')$' into v_pattern
    from (
        select kl_internal.attribute_pattern(r.attribute, r.attribute = '*')
        from kl_internal.drift_rules as r
        where r.state_id = p_state_id and r.source = 'configuration' and r.address = v_block
        union all
        select kl_internal.attribute_pattern(r.attribute, true)
        from kl_internal.drift_rules as r
        -- No regular expression: PostgreSQL keeps only 32 of them compiled.
        cross join lateral (
            select replace(replace(replace(replace(
                r.address, '\', '\\'), '_', '\_'), '%', '\%'), '*', '%'
            )
            offset 0
        ) as p (pattern)
        where r.state_id = p_state_id and r.source = 'user' and (
            p_address || '.' like p.pattern || '.%' or p_address like p.pattern || '[%'
            or v_block || '.' like p.pattern || '.%'
        )
    ) as r (pattern);
    if v_pattern is null then
        return false;
    end if;

    select
        kl_internal.projected(o.body) -> 'attributes',
        kl_internal.projected(n.body) -> 'attributes',
        kl_internal.type_block(p_state_id, b.type, coalesce(n.provider, b.provider))
    into v_old, v_new, v_schema
    from kl_internal.object_of(p_state_id, p_old) as o
    cross join kl_internal.object_of(p_state_id, p_new) as n
    cross join lateral kl_internal.block_of(p_state_id, n.block) as b;
    v_rest := kl_internal.with_ignored_values(v_old, v_new, '', v_pattern);
    -- tags_all repeats the tags beside the provider's default tags, so it follows them.
    if jsonb_typeof(v_rest -> 'tags_all') in ('object', 'null')
        and v_rest -> 'tags' <> v_old -> 'tags' and v_rest -> 'tags_all' <> v_new -> 'tags_all'
    then
        v_rest := jsonb_set(v_rest, '{tags_all}', (
            select coalesce(jsonb_object_agg(k.key, t.value), '{}')
            from kl_internal.member_names(v_rest -> 'tags_all', v_new -> 'tags_all') as k (key)
            cross join lateral (
                select case
                    when v_rest -> 'tags' -> k.key is distinct from v_old -> 'tags' -> k.key
                        then v_new
                    else v_rest
                end -> 'tags_all' -> k.key
            ) as t (value)
            where t.value is not null
        ));
    end if;
    return coalesce(v_rest <> v_old, false)
        and kl_internal.value_change(v_rest, v_new, v_schema) is distinct from 'changed';
end;
$$;

-- p_old, with the values of p_new where the path matches. Each step of a path begins with chr(1).
create or replace function kl_internal.with_ignored_values(
    p_old     jsonb,
    p_new     jsonb,
    p_path    text,
    p_pattern text
)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_types text[] := array[
        coalesce(jsonb_typeof(p_old), 'null'), coalesce(jsonb_typeof(p_new), 'null')
    ];
begin
    if p_old = p_new or p_path ~ p_pattern then
        return p_new;
    elsif array['object', 'null'] @> v_types then
        return (
            select coalesce(jsonb_object_agg(k.key, v.value), case when v_types[1] = 'null'
                then p_old else '{}'
            end)
            from kl_internal.member_names(p_old, p_new) as k (key)
            cross join kl_internal.with_ignored_values(
                p_old -> k.key, p_new -> k.key, p_path || chr(1) || k.key, p_pattern
            ) as v (value)
            where v.value is not null
        );
    elsif v_types <> '{array,array}' then
        return p_old;
    end if;
    return (
        select coalesce(jsonb_agg(v.value order by i.no), '[]')
        from generate_series(0, greatest(jsonb_array_length(p_old), jsonb_array_length(p_new)) - 1)
            as i (no)
        cross join kl_internal.with_ignored_values(
            p_old -> i.no, p_new -> i.no, p_path || chr(1) || i.no, p_pattern
        ) as v (value)
        where v.value is not null
    );
end;
$$;

-- The keys of two values, where they are objects.
create or replace function kl_internal.member_names(p_one jsonb, p_other jsonb)
returns setof text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_object_keys(case when jsonb_typeof(p_one) = 'object' then p_one end)
    union
    select jsonb_object_keys(case when jsonb_typeof(p_other) = 'object' then p_other end);
$$;

-- The regular expression for an attribute path. tags.a and tags["a"] give the same one.
create or replace function kl_internal.attribute_pattern(p_attribute text, p_wildcards boolean)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(chr(1) || kl_internal.text_pattern(
        coalesce(regexp_replace(m.parts[1], '\\(["\\])', '\1', 'g'), m.parts[2]),
        case when p_wildcards then '[^' || chr(1) || ']*' else '\*' end
    ), '' order by m.no)
    from regexp_matches(p_attribute, '"((?:[^"\\]|\\.)*)"|([^].["[:space:]]+)', 'g')
        with ordinality as m (parts, no);
$$;

-- The regular expression for a string, with p_star in place of each *.
create or replace function kl_internal.text_pattern(p_text text, p_star text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select replace(regexp_replace(p_text, '[][\\^$.|?+(){}]', '\\\&', 'g'), '*', p_star);
$$;
