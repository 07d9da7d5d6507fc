-- "Judged values" are an object's unmasked attributes, normalized for the detection of drift in
-- three ways:
--
-- 1. `tags` gets the value of `tags_all`. A provider derives `tags` from the cloud's tags and its
--    own default tags, so `tags` can change while the cloud does not.
--    Likewise, `labels` and `annotations` get `effective_labels` and `effective_annotations`.
-- 2. A shared collection, whose elements other resources can manage (shared_arguments.sql), becomes
--    a map from each element's key to the element.
-- 3. A firewall rule for all protocols loses its ports, because a provider may store any port, and
--    then return 0 in a refresh.
--
-- Example: {"tags": {}, "tags_all": {"a": "b"}, "route": [{"cidr_block": "::/0", "via": "x"}]}
-- becomes {"tags": {"a": "b"}, "route": {"::/0": {"(key)": "::/0", "via": "x"}}}.

-- Convert an object's attributes to judged values.
-- p_shared: the result of kl_internal.shared_arguments_of for the object's type.
create or replace function kl_internal.judged_values(p_attributes jsonb, p_shared jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_values jsonb := p_attributes;
    v_name   text;
    v_source text;
begin
    if jsonb_typeof(p_attributes) is distinct from 'object' then
        return '{}';
    end if;
    foreach v_name in array '{tags,labels,annotations}'::text[] loop
        v_source := kl_internal.effective_name(p_attributes, v_name);
        if v_source <> v_name then
            v_values := v_values - v_source || jsonb_build_object(v_name, p_attributes -> v_source);
        elsif v_name = 'tags' then
            v_values := v_values - 'tags_all';
        end if;
    end loop;
    if p_attributes ->> 'protocol' in ('-1', 'all') then
        v_values := v_values - '{from_port,to_port}'::text[];
    end if;
    if p_shared is null then
        return v_values;
    end if;
    return v_values || (
        select coalesce(jsonb_object_agg(shared.key, (
            select coalesce(jsonb_object_agg(element.key, element.value order by element.no), '{}')
            from kl_internal.elements_of(p_attributes, shared.key, shared.value) as element
        )), '{}')
        from jsonb_each(p_shared) as shared
        where shared.value ? 'key' and p_attributes ? shared.key
    );
end;
$$;

-- The name of the attribute with an argument's value in the cloud: tags_all for tags, and
-- effective_labels or effective_annotations, if present. Otherwise the argument itself. Inlined.
create or replace function kl_internal.effective_name(p_attributes jsonb, p_argument text)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_argument = 'tags' and jsonb_typeof(p_attributes -> 'tags_all') = 'object'
            then 'tags_all'
        when p_argument in ('labels', 'annotations')
            and jsonb_typeof(p_attributes -> ('effective_' || p_argument)) = 'object'
            then 'effective_' || p_argument
        else p_argument
    end;
$$;

-- Reduce judged values to one "part", a field or element of p_argument, and return it as {argument:
-- value}. For tags.a, that might be {"tags": {"a": "b"}}. p_field: the digests of the keys and
-- indexes that lead to the field. p_element: the element's digest, or null. p_ignored: the object's
-- kl_internal.ignored_pattern. Inlined.
create or replace function kl_internal.part_of(
    p_values   jsonb,
    p_argument text,
    p_field    uuid[],
    p_element  uuid,
    p_ignored  text default null
)
returns jsonb
language sql stable
as $$
    select jsonb_build_object(
        p_argument, kl_internal.only_at(p_values -> p_argument, p_field, p_element, p_ignored)
    );
$$;

-- Return a map from row ID (of kl_internal.objects) to judged values, or null if it would be empty.
-- It has the objects p_more_ids, and the objects before and after the drift of each "watched"
-- finding of an argument at p_path. A finding is watched while it is open, or accepted and not yet
-- ended. A large collection can have a finding for each element, so callers compute this map once
-- for all findings. The extra key "ignored" has the object's kl_internal.ignored_pattern, if any
-- finding is about a nested field or an element.
create or replace function kl_internal.watched_values(
    p_state_id uuid,
    p_path     text,
    p_shared   jsonb,
    p_more_ids bigint[] default '{}'
)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select jsonb_object_agg(named.id, kl_internal.judged_values(
            kl_internal.real_attributes(p_state_id, named.id), p_shared
        )) || jsonb_build_object('ignored', (
            select kl_internal.ignored_pattern(p_state_id, finding.address)
            from kl_internal.watched_findings(p_state_id, p_path) as finding
            where finding.field <> '{}' or finding.element is not null
            limit 1
        ))
        from (
            select unnest(array[finding.before_id, finding.after_id])
            from kl_internal.watched_findings(p_state_id, p_path) as finding
            where finding.argument <> ''
            union
            select unnest(p_more_ids)
        ) as named (id)
        where named.id is not null
    );
end;
$$;

-- The value of a finding's part in the object p_id. p_values: see kl_internal.watched_values.
-- Inlined.
create or replace function kl_internal.finding_value(
    p_finding kl_internal.drift,
    p_id      bigint,
    p_values  jsonb
)
returns jsonb
language sql stable
as $$
    select kl_internal.part_of(
        p_values -> p_id::text, p_finding.argument, p_finding.field, p_finding.element,
        p_values ->> 'ignored'
    );
$$;

-- The value of a finding's part before the drift. It is empty if the part was added. Inlined.
create or replace function kl_internal.intended_value(p_finding kl_internal.drift, p_values jsonb)
returns jsonb
language sql stable
as $$
    select kl_internal.finding_value(
        p_finding, case when not p_finding.is_added then p_finding.before_id end, p_values
    );
$$;

-- The unmasked attributes of an object.
create or replace function kl_internal.real_attributes(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return (
        select coalesce(object.abbreviated, kl_internal.projected(object.body)) -> 'attributes'
        from kl_internal.object_of(p_state_id, p_id) as object
    );
end;
$$;

-- The pair [unmasked attributes, masked attributes] of an object, for judging its drift. The masked
-- ones still have their hidden words, so they must not be shown.
create or replace function kl_internal.compared_attributes(p_state_id uuid, p_id bigint)
returns jsonb
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select jsonb_build_array(content.document -> 'attributes', content.with_words)
        from kl_internal.content_of(p_state_id, p_id) as content
    );
end;
$$;

-- The schema, shared arguments and ignore pattern (kl_internal.ignored_pattern) with which to
-- compare two versions of an object. p_address: the object's current address.
create or replace function kl_internal.comparison_for(
    p_state_id  uuid,
    p_id        bigint,
    p_address   text,
    out schema  jsonb,
    out shared  jsonb,
    out ignored text
)
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_nestloop = on  -- the caller may turn it off
set enable_seqscan = off  -- the table grows
as $$
begin
    select
        kl_internal.drift_schema(kl_internal.type_block(
            p_state_id, block.type, coalesce(object.provider, block.provider)
        ), block.type),
        kl_internal.shared_arguments_of(block.type)
    into schema, shared
    from kl_internal.object_of(p_state_id, p_id) as object
    cross join lateral kl_internal.block_of(p_state_id, object.block) as block;
    ignored := kl_internal.ignored_pattern(p_state_id, p_address);
end;
$$;
