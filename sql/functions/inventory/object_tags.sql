-- Read an object's effective tags or labels, which include the provider's default tags. Callers
-- must pass masked attributes.

-- The tags as a JSON object. Null unless kl_internal.tags_status is "known".
create or replace function kl_internal.object_tags(p_type text, p_attributes jsonb)
returns jsonb
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_tags constant jsonb := kl_internal.tags_or_reason(p_type, p_attributes);
begin
    return case when jsonb_typeof(v_tags) = 'object' then v_tags end;
end;
$$;

-- "known" if kl_internal.object_tags returns tags, or else why not: untaggable, masked or unknown.
create or replace function kl_internal.tags_status(p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_tags constant jsonb := kl_internal.tags_or_reason(p_type, p_attributes);
begin
    -- Return "unknown" if the usual tag attributes are missing, but another attribute looks like
    -- tags.
    if v_tags = '"untaggable"' and kl_internal.tag_paths(p_type) <> '{}'
        and kl_internal.may_have_tags(p_attributes)
    then
        return 'unknown';
    end if;
    return case when jsonb_typeof(v_tags) = 'object' then 'known' else v_tags #>> '{}' end;
end;
$$;

-- Return the tags as a JSON object, or else the reason: "untaggable", "masked" or "unknown".
create or replace function kl_internal.tags_or_reason(p_type text, p_attributes jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    -- Start with the result for an object that has no tag attribute. A kubernetes_manifest omits
    -- unset labels, so it gets {}. Other types store every attribute of their schema, so a missing
    -- attribute means that the type is untaggable.
    v_result jsonb := case p_type
        when 'kubernetes_manifest' then '{}'::jsonb else '"untaggable"'
    end;
    v_path   text;
    v_step   text;
    v_value  jsonb;
begin
    if jsonb_typeof(p_attributes) is distinct from 'object' then
        return '"unknown"';
    end if;
    foreach v_path in array kl_internal.tag_paths(p_type) loop
        v_value := p_attributes;
        foreach v_step in array string_to_array(v_path, '.') loop
            v_value := v_value #> array[v_step];
            -- Stop at a string: masking may have replaced the whole block that contains the tags.
            exit when jsonb_typeof(v_value) = 'string';
        end loop;
        continue when v_value is null;
        if jsonb_typeof(v_value) = 'array' and (
            p_type in ('aws_autoscaling_group', 'google_deployment_manager_deployment')
            or p_type ^@ 'awscc_'
        ) then
            v_value := kl_internal.tags_of_blocks(v_value);
        end if;
        -- After an empty value, try the next path: a provider's upgrade adds tags_all as null, and
        -- only the next refresh fills it.
        if v_value in ('null', '{}') then
            v_result := '{}';
        elsif jsonb_typeof(v_value) = 'object' then
            return v_value;
        elsif v_value = '"(sensitive value)"' then
            return '"masked"';
        elsif v_value #>> '{}' ^@ '(abbreviated ' then
            return '"unknown"';
        end if;
    end loop;
    return v_result;
end;
$$;

-- Whether an object, or one of its nested blocks, has a map with a name such as custom_tags. A
-- masked value with such a name counts too, because it may be a map. Inlined.
create or replace function kl_internal.may_have_tags(p_attributes jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select (
        jsonb_path_query_array(
            p_attributes, 'strict $.* ? (@.type() == "array")[*] ? (@.type() == "object")'
        ) || p_attributes
    ) @? 'strict $[*].keyvalue() ? (
        (@.value.type() == "object" || @.value == "(sensitive value)")
        && @.key like_regex "(^|_)(tags|labels)(_|$)"
    )';
$$;

-- Return the dotted paths of the attributes in which a type may keep its tags, with the most
-- complete attribute first. Inlined.
create or replace function kl_internal.tag_paths(p_type text)
returns text[]
language sql immutable parallel safe
as $$
    select case
        when p_type in (  -- in these types, "tags" or "labels" means something else
            'aws_inspector_resource_group', 'azurerm_api_management_named_value',
            'azurerm_api_management_workspace_named_value',
            'azurerm_sentinel_threat_intelligence_indicator', 'google_cloud_identity_group'
        ) then '{}'::text[]
        when p_type = 'aws_autoscaling_group' then '{tag, tags}'
        when p_type ^@ 'aws_' then '{tags_all, tags}'
        when p_type ^@ 'azurerm_' then '{tags}'
        when p_type = 'google_sql_database_instance' then '{settings.0.user_labels}'
        when p_type = 'google_container_node_pool' then '{node_config.0.resource_labels}'
        when p_type in ('google_cloud_run_service', 'google_cloud_run_domain_mapping')
            then '{metadata.0.effective_labels, metadata.0.terraform_labels, metadata.0.labels}'
        when p_type ^@ 'google_monitoring_' then '{user_labels}'
        -- Read only labels: Google's "tags" are firewall targets or Resource Manager bindings.
        when p_type ^@ 'google_'
            then '{effective_labels, terraform_labels, resource_labels, labels}'
        when p_type = 'kubernetes_manifest' then '{manifest.value.metadata.labels}'
        when p_type ^@ 'kubernetes_' then '{metadata.0.labels}'
        else '{tags_all, tags, freeform_tags, labels}'
    end;
$$;

-- Convert tag blocks to one object: [{"key": "a", "value": "b"}] becomes {"a": "b"}. If any key is
-- masked, the whole result is "(sensitive value)".
create or replace function kl_internal.tags_of_blocks(p_blocks jsonb)
returns jsonb
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_blocks @> '["(sensitive value)"]' or p_blocks @> '[{"key": "(sensitive value)"}]' then
        return '"(sensitive value)"';
    end if;
    return (
        select coalesce(jsonb_object_agg(tag.block ->> 'key', tag.block -> 'value'), '{}')
        from jsonb_array_elements(p_blocks) as tag (block)
        where tag.block ->> 'key' is not null
    );
end;
$$;
