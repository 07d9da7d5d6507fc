-- The rule: some providers never read an argument back, and report its live value only in a
-- computed field. For drift, such a "reporting field" counts as an argument.
--
--     event                             values  metadata.values  findings
--     an apply                          tag 2   tag 2
--     helm upgrade, then a refresh      tag 2   debug            metadata.values: 2 -> debug
--     an apply that changes nothing     tag 2   debug            the same one, now older
--     an apply that updates the values  tag 3   tag 3            ended by "apply"
--
-- The field is ignored if one of the arguments that it reports is ignored. Otherwise a secret whose
-- block only sets a placeholder, with ignore_changes, would always have drift.
create or replace view kl.reporting_fields as
select
    known.type, known.attribute, known.field, string_to_array(known.arguments, ' ') as arguments,
    known.reason
from (values
    ('helm_release', 'metadata', 'values', 'values set set_list set_sensitive set_wo_revision',
        'it has the values of the deployed release'),
    ('helm_release', 'metadata', 'chart', 'chart', 'it names the deployed chart'),
    ('helm_release', 'metadata', 'revision', 'values set set_list set_sensitive set_wo_revision',
        'it is the only sign of an upgrade, if the provider does not report all values'),
    ('vault_kv_secret_v2', 'metadata', 'version', 'data_json data_json_wo_version',
        'each write of the secret raises it'),
    ('vault_kv_secret_v2', 'metadata', 'created_time', 'data_json data_json_wo_version',
        'a secret that is deleted and written again can get the same version'),
    ('vault_kv_secret_v2', 'metadata', 'deletion_time', 'data_json data_json_wo_version',
        'a deletion of the current version sets it'),
    ('vault_kv_secret_v2', 'metadata', 'destroyed', 'data_json data_json_wo_version',
        'the destruction of the current version sets it')
) as known (type, attribute, field, arguments, reason);

comment on view kl.reporting_fields is
'One row for each computed field that reports live configuration, and whose change counts as drift.

arguments: the arguments whose live values the field reports. If ignore_changes or an ignore rule
covers one of them, the field is ignored, too.';

-- Return p_schema, the provider's schema for the resource type p_type, with the type's reporting
-- fields described as arguments. The other fields of their attribute stay computed.
create or replace function kl_internal.drift_schema(p_schema jsonb, p_type text)
returns jsonb
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_attribute record;
    v_given     jsonb;
begin
    for v_attribute in
        select
            known.attribute as name,
            jsonb_agg(jsonb_build_object('name', known.field, 'type', 'string')) as fields
        from kl.reporting_fields as known
        where known.type = p_type
        group by known.attribute
    loop
        v_given := kl_internal.member_schema(p_schema, v_attribute.name);
        continue when not kl_internal.is_computed(v_given);
        -- kl_internal.member_schema takes the first attribute of a name.
        p_schema := jsonb_insert(p_schema, '{attributes,0}', jsonb_build_object(
            'name', v_attribute.name,
            'nested_type', jsonb_build_object(
                -- Version 2 of the Helm provider has a list of one object.
                'nesting', case v_given #>> '{type,0}' when 'list' then 'LIST' else 'SINGLE' end,
                'attributes', v_attribute.fields,
                'other_attributes', '{"computed": true}'::jsonb
            )
        ));
    end loop;
    return p_schema;
end;
$$;

-- Whether a provider's upgrade has turned an attribute with reporting fields from a list into an
-- object, as version 3 of the Helm provider does. That is no drift, and the values cannot be
-- compared.
create or replace function kl_internal.is_reshaped_report(p_type text, p_part kl_internal.part)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select jsonb_typeof(p_part.stored -> p_part.argument) = 'array'
        and jsonb_typeof(p_part.live -> p_part.argument) = 'object'
        and exists (
            select
            from kl.reporting_fields as known
            where known.type = p_type and known.attribute = p_part.argument
        );
$$;

-- Whether a part of a Helm release is only its revision, and the other reporting fields would show
-- whatever that revision has changed. They would not with set_wo, where the provider reports no
-- values, or with set_sensitive, whose values it hides.
create or replace function kl_internal.is_harmless_revision(
    p_release kl_internal.objects,
    p_part    kl_internal.part
)
returns boolean
language sql stable
set search_path = pg_catalog, pg_temp
as $$
    select p_part.argument = 'metadata' and p_part.field <> '{}'
        and p_part.live @? '$.metadata.revision'
        and not release.attributes @? '$.set_wo_revision ? (@ > 0)'
        and kl_internal.is_empty(release.attributes -> 'set_sensitive')
    from kl_internal.real_attributes(p_release.state_id, p_release.id) as release (attributes);
$$;

-- Return p_pattern, a regular expression for the ignored paths of the object at p_address, extended
-- by the reporting fields of the arguments that it ignores.
create or replace function kl_internal.with_reporting_fields(p_pattern text, p_address text)
returns text
language plpgsql stable strict
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
begin
    return (
        select concat_ws('|', p_pattern, '^(' || string_agg(
            kl_internal.attribute_pattern(known.attribute || separator || known.field, true), '|'
        ) || ')$')
        from kl.reporting_fields as known
        cross join unnest('{., [*].}'::text[]) as separator
        where known.type = split_part(kl_internal.without_keys(p_address), '.', -2) and exists (
            select from unnest(known.arguments) as argument where chr(1) || argument ~ p_pattern
        )
    );
end;
$$;

-- Whether a write ends the open finding of a reporting field. Null for any other finding, and
-- if the written object has no predecessor.
--
-- An update sends the configured arguments again, so it ends the finding. That holds even if the
-- field keeps its drifted value, provided that a reported argument has changed: the configuration
-- has then adopted the value. Without an update, Terraform has only stored what it has read, which
-- ends the finding only if that is the value before the drift.
--
-- A replacement with the same arguments looks like that, too, unless its run has recorded its plan.
--
-- p_run_id: that of the write.
-- p_is_rewritten: the result of kl_internal.is_rewritten, which describes the other parameters.
create or replace function kl_internal.ends_reported_drift(
    p_finding      kl_internal.drift,
    p_read_id      bigint,
    p_written_id   bigint,
    p_run_id       text,
    p_is_rewritten boolean,
    p_values       jsonb,
    p_schema       jsonb
)
returns boolean
language plpgsql stable
set search_path = pg_catalog, pg_temp
set plan_cache_mode = force_generic_plan  -- plan once
as $$
declare
    v_read      constant jsonb := (p_values -> p_read_id::text) - p_finding.argument;
    v_written   constant jsonb := (p_values -> p_written_id::text) - p_finding.argument;
    v_reported  constant text[] := array(
        select unnest(known.arguments)
        from kl.reporting_fields as known
        where known.type = kl_internal.type_of(p_finding.state_id, p_written_id)
            and known.attribute = p_finding.argument
    );
begin
    if v_reported = '{}' or p_finding.kind = 'computed' or p_finding.settled_at is not null
        or v_read is null
    then
        return null;
    elsif exists (
        select
        from unnest(v_reported) as argument
        where kl_internal.value_change(
            jsonb_build_object(argument, v_read -> argument),
            jsonb_build_object(argument, v_written -> argument), p_schema
        ) = 'changed'
    ) then
        return true;
    end if;
    return p_is_rewritten and (
        kl_internal.value_change(v_read, v_written, p_schema) is not distinct from 'changed'
        or exists (
            select
            from kl_internal.run_objects as planned
            where planned.state_id = p_finding.state_id
                and planned.path_digest = kl_internal.text_digest(p_finding.path)
                and planned.run_id = kl_internal.uuid_or_null(p_run_id)
        )
        or kl_internal.value_change(
            kl_internal.intended_value(p_finding, p_values),
            kl_internal.finding_value(p_finding, p_written_id, p_values), p_schema
        ) is distinct from 'changed'
    );
end;
$$;
