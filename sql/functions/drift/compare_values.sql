-- The rule: drift needs attention only if a configuration could have set a value that differs. The
-- provider's schema tells; without a schema, every different value counts. The first match decides:
--
--     kind        what differs                                   example
--     changed     an argument that a configuration can set       size: "small" -> "large"
--     computed    attributes that are computed and not optional  last_seen: 1 -> 2
--     normalized  only the form, or data outside the attributes  schema_version: 1 -> 2
--
-- If only the form differs, as in tags: null -> {}, kl refresh stores nothing, so there is no row.
--
-- Afterwards, "changed" becomes "computed" if other resources of the state have made the change
-- (explain_drift.sql), or "ignored" if a rule covers it (apply_drift_rules.sql).

-- Classify the change between two contents of an object.
create or replace function kl_internal.drift_kind(
    p_state_id uuid,
    p_old      json,
    p_new      json,
    p_type     text,
    p_provider text
)
returns text
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(
        kl_internal.value_change(
            kl_internal.projected(p_old) -> 'attributes',
            kl_internal.projected(p_new) -> 'attributes',
            kl_internal.type_block(p_state_id, p_type, p_provider)
        ),
        'normalized'
    );
$$;

-- "changed", "computed", or null if two values differ only in form. p_block: the schema of the
-- enclosing block; without it, nothing is computed. p_is_map: keys are data, as in tags.
create or replace function kl_internal.value_change(
    p_old    jsonb,
    p_new    jsonb,
    p_block  jsonb default null,
    p_is_map boolean default false
)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_types     text[] := array[
        coalesce(jsonb_typeof(p_old), 'null'), coalesce(jsonb_typeof(p_new), 'null')
    ];
    v_member    record;
    v_attribute jsonb;
    v_block     jsonb;
    v_kind      text;
    v_change    text;
begin
    if p_old = p_new or (kl_internal.is_empty(p_old) and kl_internal.is_empty(p_new)) then
        return null;
    elsif not (
        (array['object', 'null'] @> v_types)
        or (v_types = '{array,array}' and jsonb_array_length(p_old) = jsonb_array_length(p_new))
    ) then
        return 'changed';
    end if;

    -- Both are objects, or arrays of one length. Compare the fields or elements that differ.
    for v_member in
        select member.name, p_old #> array[member.name] as old, p_new #> array[member.name] as new
        from (
            select jsonb_object_keys(case when v_types <> '{array,array}' then
                coalesce(nullif(p_old, 'null'), '{}') || coalesce(nullif(p_new, 'null'), '{}')
            end)
            union all
            select generate_series(
                0, jsonb_array_length(case when v_types = '{array,array}' then p_old end) - 1
            )::text
        ) as member (name)
        where p_old #> array[member.name] is distinct from p_new #> array[member.name]
    loop
        if p_is_map and kl_internal.is_empty_entry(v_member.old, v_member.new) then
            return 'changed';
        elsif p_block is not null then
            v_attribute := jsonb_path_query_first(
                p_block, '$.attributes[*] ? (@.name == $name)',
                jsonb_build_object('name', v_member.name)
            );
            v_block := coalesce(
                v_attribute -> 'nested_type',
                jsonb_path_query_first(
                    p_block, '$.block_types[*] ? (@.type_name == $name).block',
                    jsonb_build_object('name', v_member.name)
                ),
                case when v_attribute is null then p_block end  -- the name is an index or a key
            );
        end if;
        v_kind := kl_internal.value_change(
            v_member.old, v_member.new, v_block,
            v_types <> '{array,array}' and v_block is null
        );
        if v_kind = 'changed' and not (
            v_attribute @> '{"computed": true}' and not v_attribute ? 'optional'
        ) is true then
            return 'changed';
        elsif v_kind is not null then
            v_change := 'computed';
        end if;
    end loop;
    return v_change;
end;
$$;

-- Whether a key with an empty string was added or removed. Inlined.
create or replace function kl_internal.is_empty_entry(p_old jsonb, p_new jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select (p_old is null) <> (p_new is null) and coalesce(p_old, p_new) = '""';
$$;

-- Providers use null and empty values interchangeably. Inlined.
create or replace function kl_internal.is_empty(p_value jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(p_value, 'null') in ('null', '""', '[]', '{}');
$$;
