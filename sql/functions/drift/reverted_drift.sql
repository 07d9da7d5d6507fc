-- The rule: a plan overwrites drift if it changes a field or element whose current value differs
-- from its "origin", the value before the drift. Maps and JSON documents are compared by key. Lists
-- and sets are compared by their elements' contents, because a new element shifts the indexes.
--
-- Example: the origin is {"owner": "ops", "team": "web"}, and owner has drifted to "oncall". A plan
-- for {"owner": "oncall", "team": "api"} keeps the drift. One for "ops", or for a third owner,
-- overwrites it.
--
-- A planned value that is unknown is written as {"(unknown)": true}.

create or replace function kl.reverted_drift(p_state text, p_changes jsonb, p_slice text default '')
returns table (address text, attribute text)
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_state_id uuid := (kl_internal.find_state(p_state, 'state:read', p_slice)).id;
    v_paths    kl_internal.paths := (kl_internal.find_slice(v_state_id, p_slice)).writes;
begin
    return query
    -- For each planned change, collect the origins of the object's values. Return an attribute if
    -- the plan changes it, and thereby overwrites the drift from one of these origins.
    select distinct change.address, origin.argument
    from jsonb_to_recordset(p_changes) as change (
        address text, type text, unrefreshed jsonb, current jsonb, planned jsonb, arguments text[]
    )
    -- Normalize the current and the planned attributes in the same way. This needs the type's
    -- "shared" arguments, whose contents other resources can manage, such as a route table's
    -- routes.
    cross join kl_internal.shared_arguments_of(change.type) as shared (arguments)
    cross join kl_internal.judged_values(change.current, shared.arguments) as current (arguments)
    cross join kl_internal.planned_arguments(change.planned, shared.arguments)
        as planned (arguments)
    cross join kl_internal.object_path(change.address, null) as object (path)
    -- Load the attributes before and after the drift that the object's findings have recorded.
    cross join kl_internal.watched_values(v_state_id, object.path, shared.arguments)
        as watched (values)
    cross join lateral (
        -- For drift that the plan's own refresh has found, the origin is the whole attribute as it
        -- was before that refresh.
        select
            unrefreshed.key, '{}'::uuid[], null::uuid,
            jsonb_build_object(unrefreshed.key, unrefreshed.value)
        from jsonb_each(kl_internal.judged_values(change.unrefreshed, shared.arguments))
            as unrefreshed
        union all
        -- For drift that was found earlier, the state may already have the drifted value. So take
        -- the origin from the open finding.
        select
            part.argument, part.field, part.element,
            kl_internal.intended_value(part, watched.values - 'ignored')
        from kl_internal.watched_findings(v_state_id, object.path) as finding
        cross join kl_internal.planned_part(finding, shared.arguments) as part
        where finding.settled_at is null and finding.kind in ('changed', 'tolerated')
            and v_paths @> finding.path
    ) as origin (argument, field, element, value)
    where planned.arguments ? origin.argument and kl_internal.overwrites(
        origin.value,
        kl_internal.part_of(current.arguments, origin.argument, origin.field, origin.element),
        kl_internal.part_of(planned.arguments, origin.argument, origin.field, origin.element),
        null, origin.argument = any (change.arguments)
            -- An update also overwrites what a finding's reporting field shows.
            or origin.field <> '{}' and (change.type, origin.argument) in (
                select known.type, known.attribute from kl.reporting_fields as known
            )
    )
    order by 1, 2;
end;
$$;

comment on function kl.reverted_drift(text, jsonb, text) is
'Find the attributes in which planned changes overwrite a change made outside Terraform.

p_changes: [{"address", "type", "unrefreshed", "current", "planned", "arguments"}]. address: where
the state has the object. unrefreshed, current: its attributes before and after the plan''s refresh.
planned: the attributes that the plan changes, with {"(unknown)": true} for an unknown value.
arguments: the names that its block sets. Both the drift that the plan''s refresh has found and the
open findings are checked. Nothing is stored.
Raises: KL001, KL002, KL101, KL102, KL201, KL205, KL206.
Tags: private.';

-- Return planned attributes normalized by kl_internal.judged_values. That turns each collection in
-- p_shared (from kl_internal.shared_arguments_of) into a map with keys such as "tcp 22 ::/0". If
-- any key depends on an unknown value, the whole collection becomes unknown.
create or replace function kl_internal.planned_arguments(p_planned jsonb, p_shared jsonb)
returns jsonb
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select coalesce(jsonb_object_agg(judged.key, case
        when p_shared -> judged.key ? 'key' and (
            kl_internal.is_unknown(p_planned -> judged.key)
            or judged.value @? '$.*."(key)" ? (@ like_regex "[(]unknown[)]")'
        ) then '{"(unknown)": true}'
        else judged.value
    end), '{}')
    from jsonb_each(kl_internal.judged_values(
        -- Drop tags_all and its equivalents if they are unknown, so that the tags, labels or
        -- annotations that the resource block sets are compared instead.
        p_planned - array(
            select name
            from unnest('{tags_all,effective_labels,effective_annotations}'::text[]) as name
            where kl_internal.is_unknown(p_planned -> name)
        ),
        p_shared
    )) as judged;
$$;

-- Whether p_planned changes a field or element in which p_current differs from p_origin. An unknown
-- planned value counts only if the block sets the argument (p_is_argument). If the block does not,
-- the value is unknown only because the provider computes it, like an ETag.
create or replace function kl_internal.overwrites(
    p_origin      jsonb,
    p_current     jsonb,
    p_planned     jsonb,
    p_schema      jsonb,
    p_is_argument boolean
)
returns boolean
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select kl_internal.overwrites_form(
        kl_internal.overwritten_form(kl_internal.plain_form(p_origin, p_schema, false)),
        kl_internal.overwritten_form(kl_internal.plain_form(p_current, p_schema, false)),
        kl_internal.overwritten_form(kl_internal.plain_form(p_planned, p_schema, false)),
        p_schema, p_is_argument
    );
$$;

-- The recursive step of kl_internal.overwrites, with the same result. The three values must already
-- be normalized by kl_internal.overwritten_form.
create or replace function kl_internal.overwrites_form(
    p_origin      jsonb,
    p_current     jsonb,
    p_planned     jsonb,
    p_schema      jsonb,
    p_is_argument boolean
)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_types constant text[] := array_remove(
        array[jsonb_typeof(p_origin), jsonb_typeof(p_current), jsonb_typeof(p_planned)], null
    );
begin
    if p_origin is not distinct from p_current or kl_internal.is_computed(p_schema) then
        return false;
    elsif kl_internal.is_unknown(p_planned) then
        return p_is_argument;
    elsif coalesce(p_origin, p_planned) is null and p_schema @> '{"computed": true}' then
        return false;  -- the block leaves this field to the provider
    elsif v_types <@ '{object}' then
        return exists (
            select
            from kl_internal.member_names(p_origin, p_current) as name
            where kl_internal.overwrites_form(
                p_origin -> name, p_current -> name, p_planned -> name,
                kl_internal.member_schema(p_schema, name), p_is_argument
            )
        );
    elsif v_types <@ '{array}' then
        return kl_internal.overwrites_list(
            coalesce(p_origin, '[]'), coalesce(p_current, '[]'), coalesce(p_planned, '[]'),
            p_schema, p_is_argument
        );
    end if;
    return p_planned is distinct from p_current;
end;
$$;

-- Whether the list p_planned overwrites any of the drift from the list p_origin to p_current.
create or replace function kl_internal.overwrites_list(
    p_origin      jsonb,
    p_current     jsonb,
    p_planned     jsonb,
    p_schema      jsonb,
    p_is_argument boolean
)
returns boolean
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
declare
    v_added     constant jsonb[] := kl_internal.elements_only_in(p_current, p_origin);
    v_removed   constant jsonb[] := kl_internal.elements_only_in(p_origin, p_current);
    v_to_add    constant jsonb[] := kl_internal.elements_only_in(p_planned, p_current);
    v_to_remove constant jsonb[] := kl_internal.elements_only_in(p_current, p_planned);
    v_length    constant integer := jsonb_array_length(p_current);
begin
    if v_added = '{}' and v_removed = '{}' then
        -- Only the order has drifted, so check whether the plan reorders the elements that it
        -- keeps. Without a schema, a list of objects may be a set, so its order does not count.
        return (p_schema is not null or jsonb_typeof(p_current -> 0) <> 'object') and array(
            select item from jsonb_array_elements(p_current) as item where item <> all (v_to_remove)
        ) <> array(
            select item from jsonb_array_elements(p_planned) as item where item <> all (v_to_add)
        );
    elsif v_removed && v_to_add then
        return true;
    elsif v_added && v_to_remove then
        -- The plan seems to remove an element that the drift added or edited. But the element may
        -- be a nested block in which the plan only edits another argument. If all three lists have
        -- the same length, compare the elements by index to find out. If the lengths differ, the
        -- elements cannot be paired, so count the plan as overwriting.
        return v_length <> jsonb_array_length(p_origin) or v_length <> jsonb_array_length(p_planned)
            or exists (
                select
                from generate_series(0, v_length - 1) as no
                where kl_internal.overwrites_form(
                    nullif(p_origin -> no, 'null'), nullif(p_current -> no, 'null'),
                    nullif(p_planned -> no, 'null'), kl_internal.member_schema(p_schema, '0'),
                    p_is_argument
                )
            );
    end if;
    -- If the drift has shortened the list, and the plan lengthens it with a nested block or an
    -- unknown value, count that as overwriting: the plan may be restoring the removed element.
    return v_length < least(jsonb_array_length(p_origin), jsonb_array_length(p_planned))
        and exists (select from unnest(v_to_add) as item where jsonb_typeof(item) = 'object');
end;
$$;

-- Return p_value normalized so that the same value compares equal in a state and in a plan.
-- kl_internal.plain_form must already have removed its empty values and sorted its sets.
-- - A value of dynamic type loses the wrapper {"type", "value"}, which only a state has.
-- - false and 0 become null, like an unset value.
-- - Other numbers become strings. One with a fraction is rounded to 15 significant digits.
-- - A string that holds a JSON document, such as a policy, is replaced by the parsed document. The
--   three rules above do not apply inside that document.
create or replace function kl_internal.overwritten_form(p_value jsonb)
returns jsonb
language plpgsql immutable
set search_path = pg_catalog, pg_temp
as $$
begin
    if jsonb_typeof(p_value) = 'array' then
        return (
            select jsonb_agg(kl_internal.overwritten_form(item))
            from jsonb_array_elements(p_value) as item
        );
    elsif jsonb_typeof(p_value) = 'object' then
        if p_value ?& '{type,value}' and p_value - 'type' - 'value' = '{}' then
            return kl_internal.overwritten_form(p_value -> 'value');
        end if;
        return (
            select jsonb_object_agg(member.key, form.value)
            from jsonb_each(p_value) as member
            cross join kl_internal.overwritten_form(member.value) as form (value)
            where form.value is not null
        );
    elsif p_value in ('null', 'false', '0') then
        return null;
    elsif jsonb_typeof(p_value) = 'number' and p_value::text ~ '^-?\d{1,200}\.\d{1,200}$' then
        return to_jsonb(p_value::text::float8::numeric::text);
    elsif jsonb_typeof(p_value) = 'number' then
        return to_jsonb(p_value::text);
    end if;
    return coalesce(kl_internal.document_form(p_value), p_value);
end;
$$;

-- The elements of p_one that p_other lacks, counting duplicates: [a, a, b] minus [a] is [a, b].
create or replace function kl_internal.elements_only_in(p_one jsonb, p_other jsonb)
returns jsonb[]
language sql immutable
set search_path = pg_catalog, pg_temp
as $$
    select array(
        select jsonb_array_elements(p_one) except all select jsonb_array_elements(p_other)
    );
$$;

-- Whether a planned value is known only after the apply. Inlined.
create or replace function kl_internal.is_unknown(p_value jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select p_value is not distinct from '{"(unknown)": true}';
$$;
