-- A shared collection, such as a security group's ingress, has elements that other resources, their
-- owners, can manage. Each element has a readable key, such as "tcp 22 ::/0". An owner manages the
-- element if its own attributes yield the same key. shared_arguments.sql has one key pattern for
-- the element, and one for each type of owner. A pattern consists of these space-separated words:
--
--     a|b.c    each value of these fields, or of the lists in them
--     a:b:c    a protocol and its ports
--     .        the element itself
--
-- Providers merge rules that differ only in their source, so an element can have several keys. For
-- example, {"protocol": "6", "from": 22, "to": 22, "cidrs": ["::/0"], "self": true} has the keys
-- "tcp 22 ::/0" and "tcp 22 self" for the pattern "protocol:from:to cidrs|self".

-- The keys of an element. p_id: the cloud ID of the object that has the shared argument. In a word
-- with "|", that ID becomes "self", as when a security group allows traffic from itself.
create or replace function kl_internal.element_keys(p_element jsonb, p_pattern text, p_id text)
returns text[]
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_keys   text[] := '{null}';
    v_word   text;
    v_fields text[];
begin
    foreach v_word in array string_to_array(p_pattern, ' ') loop
        v_fields := string_to_array(v_word, ':');
        if cardinality(v_fields) = 3 then
            v_keys := array[kl_internal.port_range(
                p_element ->> v_fields[1], p_element ->> v_fields[2], p_element ->> v_fields[3]
            )];
            continue;
        end if;
        -- Append each value of this word's fields to each key so far. If the fields have no value,
        -- keep the keys as they are.
        select coalesce(array_agg(concat_ws(' ', earlier.key, case
            when item = 'true' or named.text = p_id and v_word like '%|%' then 'self'
            else named.text
        end)), v_keys)
        into v_keys
        from unnest(v_keys) as earlier (key)
        cross join string_to_table(v_word, '|') as field
        cross join jsonb_path_query(p_element, kl_internal.field_path(field)) as item
        -- Strip the prefixes that only some resource types write: an AWS account before a security
        -- group's ID, and /subscriptions/ before an Azure subscription's ID.
        cross join regexp_replace(item #>> '{}', '^\d{12}/(?=sg-)|^/subscriptions/(?!.*/)', '')
            as named (text)
        where item not in ('null', 'false', '""');
    end loop;
    return array_remove(v_keys, null);
end;
$$;

-- The JSON path to a pattern's field, or to its elements if it is a list. Inlined.
create or replace function kl_internal.field_path(p_field text)
returns jsonpath
language sql immutable parallel safe
as $$
    select (case p_field when '.' then '$' else '$.' || p_field end || '[*]')::jsonpath;
$$;

-- Format a protocol and its ports, such as "tcp 22", "udp 1000-2000", "icmp 8/0" or "all". For
-- protocols other than TCP, UDP and ICMP, the ports are omitted.
create or replace function kl_internal.port_range(p_protocol text, p_from text, p_to text)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.protocol_name(p_protocol) || case
        when kl_internal.protocol_name(p_protocol) in ('tcp', 'udp')
            then ' ' || coalesce(p_from, '0') || coalesce('-' || nullif(p_to, p_from), '')
        when kl_internal.protocol_name(p_protocol) in ('icmp', 'icmpv6')
            then ' ' || coalesce(p_from, '-1') || '/' || coalesce(p_to, '-1')
        else ''
    end;
$$;

-- Normalize a protocol, such as "6" or "TCP" to "tcp". An apply stores the block's spelling, but a
-- refresh may return the number. Inlined.
create or replace function kl_internal.protocol_name(p_protocol text)
returns text
language sql immutable parallel safe
as $$
    select case p_protocol
        when '-1' then 'all'
        when '1' then 'icmp'
        when '6' then 'tcp'
        when '17' then 'udp'
        when '58' then 'icmpv6'
        else pg_catalog.lower(p_protocol)
    end;
$$;

-- One row for each key of each element of a shared collection. Skips the harmless elements that
-- match the option "exempt", such as a route table's local route.
-- no: the element's index. value: its key as "(key)", and its non-empty fields outside the key.
-- p_shared: the argument's entry in kl_internal.shared_arguments_of.
create or replace function kl_internal.elements_of(
    p_attributes jsonb,
    p_argument   text,
    p_shared     jsonb
)
returns table (no integer, key text, value jsonb)
language plpgsql immutable parallel safe rows 5
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_elements constant jsonb := p_attributes -> p_argument;
    v_exempt   constant jsonpath := p_shared ->> 'exempt';
    v_object   constant jsonb := jsonb_build_object('object', p_attributes);
    v_in_key   constant text[] := string_to_array(translate(p_shared ->> 'key', ':|', '  '), ' ');
begin
    if jsonb_typeof(v_elements) is distinct from 'array' or v_elements = '[]' then
        return;
    end if;
    return query
    select element.no::integer - 1, named.key, jsonb_build_object('(key)', named.key) || (
        select coalesce(jsonb_object_agg(field.key, case field.key
            when 'protocol' then to_jsonb(kl_internal.protocol_name(field.value #>> '{}'))
            else field.value
        end), '{}')
        from jsonb_each(case when jsonb_typeof(element.value) = 'object' then element.value end)
            as field
        where field.key <> all (v_in_key) and not kl_internal.is_empty(field.value)
    )
    from jsonb_array_elements(v_elements) with ordinality as element (value, no)
    cross join unnest(
        kl_internal.element_keys(element.value, p_shared ->> 'key', p_attributes ->> 'id')
    ) as named (key)
    where jsonb_path_match(element.value, v_exempt, v_object, silent => true) is not true;
end;
$$;
