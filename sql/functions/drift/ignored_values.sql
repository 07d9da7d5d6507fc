-- The rule: a finding has the kind "ignored" if no change remains after removing the values that
-- ignore rules cover. The rules come from users (ignore_drift.sql) and from blocks' ignore_changes.

-- Compare two values of a field or element, each given as {argument: value}. Returns the result of
-- kl_internal.value_change ("changed", "computed", or null for no difference), but "ignored"
-- instead of "changed" if p_ignored (kl_internal.ignored_pattern) covers the whole change.
create or replace function kl_internal.part_change(
    p_old     jsonb,
    p_new     jsonb,
    p_schema  jsonb,
    p_ignored text
)
returns text
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_change constant text := kl_internal.value_change(p_old, p_new, p_schema);
begin
    if v_change = 'changed' and p_ignored is not null and kl_internal.value_change(
        kl_internal.without_ignored(p_old, p_ignored),
        kl_internal.without_ignored(p_new, p_ignored), p_schema
    ) is distinct from 'changed' then
        return 'ignored';
    end if;
    return v_change;
end;
$$;

-- Reclassify the open findings under the current ignore rules and schemas. Returns the number of
-- objects with a finding whose kind has changed.
create or replace function kl_internal.classify_findings(p_state_id uuid)
returns bigint
language sql volatile
set search_path = pg_catalog, pg_temp
as $$
    with objects as materialized (
        select
            object.path, kl_internal.type_of(p_state_id, object.id) as type, comparison.schema,
            comparison.ignored,
            kl_internal.watched_values(p_state_id, object.path, comparison.shared) as values
        from (
            select finding.path, finding.address, max(finding.after_id) as id
            from kl_internal.drift as finding
            where finding.open_state = p_state_id and finding.argument <> ''
                and finding.kind in ('changed', 'tolerated', 'ignored')
            group by finding.path, finding.address
        ) as object
        cross join kl_internal.comparison_for(p_state_id, object.id, object.address) as comparison
    ),
    classified as materialized (
        select
            finding.id, judged.is_expected, finding.kind as old_kind,
            kl_internal.sorted_kind(judged.kind, finding.plan_verdict, judged.is_expected) as kind
        from objects as object
        cross join lateral kl_internal.watched_findings(p_state_id, object.path) as finding
        cross join kl_internal.intended_value(finding, object.values) as old
        cross join kl_internal.finding_value(finding, finding.after_id, object.values) as new
        cross join lateral (
            select
                coalesce(
                    kl_internal.part_change(old, new, object.schema, object.ignored), 'computed'
                ),
                kl_internal.is_expected(object.type, old, new, object.schema, object.ignored)
        ) as judged (kind, is_expected)
        where finding.settled_at is null and finding.argument <> ''
            and finding.kind in ('changed', 'tolerated', 'ignored')
    ),
    updated as (
        update kl_internal.drift as finding
        set kind = classified.kind, is_expected = classified.is_expected,
            -- Have the webhook post a finding again if it is no longer tolerated. A tolerated field
            -- is posted only once, so its current value may never have been posted.
            is_announced = finding.is_announced
                and (classified.old_kind, classified.kind) <> ('tolerated', 'changed')
        from classified
        where finding.state_id = p_state_id and finding.id = classified.id
            and (finding.kind, finding.is_expected) <> (classified.kind, classified.is_expected)
        returning finding.path, classified.kind <> classified.old_kind as has_new_kind
    )
    select count(distinct updated.path) from updated where updated.has_new_kind;
$$;

-- Return p_value without the fields and elements whose attribute paths match p_pattern, or null if
-- p_path, the path of p_value itself, matches. In these paths, chr(1) precedes each step: tags.a is
-- written as <1>tags<1>a. A collection that other resources can add to (shared_arguments.sql),
-- such as a security group's ingress, arrives as a map whose elements have the field "(key)".
-- chr(3) also precedes the key of such an element, as in <1>ingress<1><3>tcp 22 ::/0.
create or replace function kl_internal.without_ignored(
    p_value   jsonb,
    p_pattern text,
    p_path    text default ''
)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_pattern is null then
        return p_value;
    elsif p_path ~ p_pattern then
        return null;
    elsif jsonb_typeof(p_value) = 'object' then
        return (
            select coalesce(jsonb_object_agg(member.key, rest.value), '{}')
            from jsonb_each(p_value) as member
            cross join kl_internal.without_ignored(
                member.value, p_pattern,
                concat(p_path, chr(1), case when member.value ? '(key)' then chr(3) end, member.key)
            ) as rest (value)
            where rest.value is not null
                and not kl_internal.has_ignored_field(member.value, p_pattern, p_path)
        );
    elsif jsonb_typeof(p_value) = 'array' then
        return (
            select case
                when bool_or(rest.value <> 'null') then jsonb_agg(rest.value order by item.no)
                -- Count a list of only nulls as empty: kl_internal.only_at pads lists with nulls.
                else '[]'
            end
            from jsonb_array_elements(p_value) with ordinality as item (value, no)
            cross join kl_internal.without_ignored(
                item.value, p_pattern, p_path || chr(1) || item.no - 1
            ) as rest (value)
            where rest.value is not null
                and not kl_internal.has_ignored_field(item.value, p_pattern, p_path)
        );
    end if;
    return p_value;
end;
$$;

-- Whether a rule such as ingress[description="x"] selects an element of the collection at p_path.
create or replace function kl_internal.has_ignored_field(
    p_element jsonb,
    p_pattern text,
    p_path    text
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select exists (
        select
        from jsonb_each_text(case when jsonb_typeof(p_element) = 'object' then p_element end)
            as field
        where p_path || chr(2) || field.key || chr(1) || field.value ~ p_pattern
    );
$$;

-- The regular expression for the paths that are ignored in an object, or null.
create or replace function kl_internal.ignored_pattern(p_state_id uuid, p_address text)
returns text
language plpgsql stable
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
begin
    return (
        select kl_internal.with_reporting_fields('^(' || string_agg(kl_internal.attribute_pattern(
            -- Rewrite tags_all to tags, and effective_labels or effective_annotations likewise,
            -- because findings use those names (judged_values.sql). An ignore_changes entry for the
            -- whole of tags_all is not rewritten.
            case
                when rule.source = 'configuration' and rule.attribute = 'tags_all' then 'tags_all'
                else regexp_replace(
                    rule.attribute, '^(?:(tags)_all|effective_(labels|annotations))\M', '\1\2'
                )
            end,
            rule.source = 'user' or rule.attribute = '*'
        ), '|') || ')$', p_address)
        from kl_internal.rules_for(p_state_id, p_address) as rule
    );
end;
$$;

-- The ignore rules that cover an address. Inlined.
create or replace function kl_internal.rules_for(p_state_id uuid, p_address text)
returns setof kl_internal.drift_rules
language sql stable rows 2
as $$
    select rule.*
    from kl_internal.drift_rules as rule
    where rule.state_id = p_state_id and rule.source = 'configuration'
        and rule.address = kl_internal.without_keys(p_address)
    union all
    select rule.*
    from kl_internal.drift_rules as rule
    -- Use LIKE, because PostgreSQL caches only 32 compiled regular expressions.
    cross join lateral (
        select replace(replace(replace(replace(
            rule.address, '\', '\\'), '_', '\_'), '%', '\%'), '*', '%'
        )
        offset 0
    ) as escaped (pattern)
    where rule.state_id = p_state_id and rule.source = 'user' and (
        p_address || '.' like escaped.pattern || '.%' or p_address like escaped.pattern || '[%'
        or kl_internal.without_keys(p_address) || '.' like escaped.pattern || '.%'
    );
$$;

-- An address without instance keys. Inlined.
create or replace function kl_internal.without_keys(p_address text)
returns text
language sql immutable parallel safe
as $$
    select pg_catalog.regexp_replace(p_address, '\[(-?\d+|"([^"\\]|\\.)*")\]', '', 'g');
$$;

-- Convert an ignore rule's attribute to a regular expression for the paths of
-- kl_internal.without_ignored. tags.a and tags["a"] give the same result. A selector [name="value"]
-- is encoded as chr(2), name, chr(1), value. A collection that other resources can add to
-- (shared_arguments.sql) has no order, so ingress[0].description matches in every element.
-- p_wildcards: * matches any characters within one step, instead of a literal *.
create or replace function kl_internal.attribute_pattern(p_attribute text, p_wildcards boolean)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select string_agg(case
        when step.parts[2] is not null then chr(2) || name.pattern
        when step.parts[3] ~ '^\d+$' and step.no < step.count
            then format('%1$s(%2$s?%3$s|%2$s[^%1$s]*)', chr(1), chr(3), name.pattern)
        else chr(1) || chr(3) || '?' || name.pattern
    end, '' order by step.no)
    from (
        select found.parts, found.no, count(*) over ()
        from regexp_matches(
            p_attribute, '"((?:[^"\\]|\\.)*)"|\[(\w+)=(?=")|([^].["[:space:]]+)', 'g'
        ) with ordinality as found (parts, no)
    ) as step (parts, no, count)
    cross join kl_internal.text_pattern(
        coalesce(
            regexp_replace(step.parts[1], '\\(["\\])', '\1', 'g'), step.parts[2], step.parts[3]
        ),
        case when p_wildcards then '[^' || chr(1) || chr(2) || ']*' else '\*' end
    ) as name (pattern);
$$;

-- The regular expression for a string, with p_star in place of each *.
create or replace function kl_internal.text_pattern(p_text text, p_star text)
returns text
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select replace(regexp_replace(p_text, '[][\\^$.|?+(){}]', '\\\&', 'g'), '*', p_star);
$$;
