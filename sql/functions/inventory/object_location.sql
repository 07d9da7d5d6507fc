-- Read the account and the region from an object's own attributes, for AWS, Azure and Google.
-- Callers must pass masked attributes.
--
-- In doubt, these functions return null. A wrong result is worse, because it also stops the other
-- objects of the provider configuration from inferring their location (agreed_locations.sql). A
-- data source can describe an object in any account, so it gets null unless it describes the
-- provider's own credentials, as aws_caller_identity does.
--
-- Every upload runs these functions for each new object, so they avoid queries and regular
-- expressions where they can.

-- The AWS account, Azure subscription or Google project, or null.
create or replace function kl_internal.object_account(p_mode text, p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_account text;
    v_name    text;
begin
    if p_mode <> 'managed' then
        v_account := case
            when p_type = 'aws_caller_identity' then p_attributes ->> 'account_id'
            when p_type in ('azurerm_client_config', 'azapi_client_config')
                then lower(p_attributes ->> 'subscription_id')
            when p_type = 'google_client_config'
                then kl_internal.google_project(p_attributes ->> 'project')
        end;
    elsif p_type ^@ any ('{aws_,awscc_}') then
        v_account := case p_type
            when 'aws_s3_account_public_access_block' then p_attributes ->> 'account_id'
            when 'aws_sns_topic_subscription' then null  -- its ARN has the account of the topic
            else split_part(kl_internal.own_arn(p_type, p_attributes), ':', 5)
        end;
        -- Fall back to owner_id, because the ARN of an image or a snapshot has no account.
        v_account := coalesce(nullif(v_account, ''), p_attributes ->> 'owner_id');
        if ltrim(v_account, '0123456789') <> '' then  -- not an account number, such as "aws"
            return null;
        end if;
    elsif p_type = 'azurerm_subscription' then
        v_account := lower(p_attributes ->> 'subscription_id');
    elsif p_type ^@ any ('{azurerm_,azapi_}') then
        -- An object inside a vault or a storage account has a URL as its ID. A URL names no
        -- subscription, so read it from another attribute that holds an Azure resource ID.
        foreach v_name in array case
            when p_attributes ->> 'id' ^@ 'https://'
            then array['resource_manager_id', 'key_vault_id', 'storage_account_id']
            else array['id']
        end loop
            if lower(left(p_attributes ->> v_name, 15)) = '/subscriptions/' then
                v_account := lower(split_part(split_part(p_attributes ->> v_name, '/', 3), '|', 1));
                exit;
            end if;
        end loop;
    elsif p_type ^@ 'google_' then
        v_name := case p_type when 'google_project' then 'project_id' else 'project' end;
        v_account := kl_internal.google_project(p_attributes ->> v_name);
        if v_account is null and p_attributes ->> 'id' ^@ 'projects/' then
            v_account := kl_internal.google_project(p_attributes ->> 'id');
        end if;
    end if;
    return kl_internal.plain_name(v_account);
end;
$$;

-- The region or location in the cloud's short spelling, "global", or null.
create or replace function kl_internal.object_region(p_mode text, p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
declare
    v_region text;
begin
    if p_mode <> 'managed' and p_type <> 'google_client_config' then
        return null;
    elsif p_type ^@ any ('{aws_,awscc_}') then
        p_type := replace(p_type, 'awscc_', 'aws_');
        if kl_internal.is_global_in_aws(p_type, p_attributes) then
            return 'global';
        end if;
        v_region := split_part(kl_internal.own_arn(p_type, p_attributes), ':', 4);
        -- If the ARN has no region, use the attribute region or availability_zone. The three types
        -- below are excluded, because their "region" is their target's, and not their own.
        if coalesce(v_region, '') = '' and p_type not in (
            'aws_cloudformation_stack_set_instance', 'aws_config_aggregate_authorization',
            'aws_servicequotas_template'
        ) then
            v_region := coalesce(
                kl_internal.plain_name(p_attributes ->> 'region'),
                -- The pattern also finds the region of a Local Zone, such as us-west-2-lax-1a.
                substring(p_attributes ->> 'availability_zone' from '^[a-z]+-[a-z-]+-[0-9]+')
            );
        end if;
    elsif p_type ^@ any ('{azurerm_,azapi_,azuread_}') then
        if kl_internal.is_global_in_azure(p_type) then
            return 'global';
        end if;
        -- Convert a display name such as "West Europe" to "westeurope".
        v_region := lower(replace(p_attributes ->> 'location', ' ', ''));
    elsif p_type ^@ 'google_' then
        v_region := kl_internal.google_region(p_type, p_attributes);
    end if;
    return kl_internal.plain_name(v_region);
end;
$$;

-- Return p_text if it can be the name of an account or a region. Return null for anything else,
-- such as an empty string, a masked value or a nested block. Inlined.
create or replace function kl_internal.plain_name(p_text text)
returns text
language sql immutable parallel safe
as $$
    select case
        when octet_length(p_text) between 1 and 100
            and ltrim(p_text, '-0123456789abcdefghijklmnopqrstuvwxyz.:') = ''
        then p_text
    end;
$$;

-- The ARN from which to read an AWS object's own account and region, or null. Inlined.
create or replace function kl_internal.own_arn(p_type text, p_attributes jsonb)
returns text
language sql immutable parallel safe
as $$
    select case
        -- Ignore the arn of these types: it is an argument, and can point to another account.
        when p_type in (
            'aws_cloudwatch_event_target', 'aws_lakeformation_resource',
            'aws_notifications_channel_association'
        ) then null
        -- Use execution_arn for an API or its stage, because their arn has no account.
        when p_type ^@ any ('{aws_api_gateway_,aws_apigatewayv2_}')
            and p_attributes ->> 'execution_arn' ^@ 'arn:' then p_attributes ->> 'execution_arn'
        when p_type = 'aws_cloudformation_stack' then p_attributes ->> 'id'
        when p_attributes ->> 'arn' ^@ 'arn:' then p_attributes ->> 'arn'
        -- An ECS service's id is its ARN. It has no attribute arn before version 6 of the provider.
        when p_type = 'aws_ecs_service' then p_attributes ->> 'id'
    end;
$$;

-- Whether an AWS object has no region. These are mostly the types without the argument "region" in
-- version 6 of the provider. The ARN cannot decide this: a bucket is regional, but its ARN has no
-- region. Inlined.
create or replace function kl_internal.is_global_in_aws(p_type text, p_attributes jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ any ('{
        aws_iam_, aws_route53_, aws_account_, aws_bcmdataexports_, aws_billing_, aws_budgets_,
        aws_ce_, aws_cloudfront, aws_costoptimizationhub_, aws_cur_, aws_globalaccelerator_,
        aws_networkmanager_, aws_notifications, aws_organizations_, aws_route53domains_,
        aws_route53recovery, aws_savingsplans_, aws_shield_, aws_uxc_, aws_waf_
    }') and not p_type ^@ 'aws_route53_resolver_'
    or p_type in (
        'aws_backup_global_settings', 'aws_chimesdkvoice_global_settings',
        'aws_cloudtrail_organization_delegated_admin_account', 'aws_dx_gateway',
        'aws_fms_admin_account', 'aws_ram_sharing_with_organization',
        'aws_s3_account_public_access_block', 'aws_servicecatalog_organizations_access',
        'aws_vpc_ipam_organization_admin_account'
    )
    or p_type ^@ 'aws_wafv2_' and p_attributes @> '{"scope": "CLOUDFRONT"}';
$$;

-- Whether the objects of an Azure type have no region. Inlined.
create or replace function kl_internal.is_global_in_azure(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ any ('{
        azuread_, azurerm_cdn_frontdoor_, azurerm_consumption_budget_, azurerm_dns_,
        azurerm_frontdoor, azurerm_management_group, azurerm_monitor_metric_alert, azurerm_pim_,
        azurerm_policy_definition, azurerm_policy_set_definition, azurerm_private_dns_,
        azurerm_role_, azurerm_subscription, azurerm_traffic_manager_
    }') and not p_type ^@ 'azurerm_private_dns_resolver' and p_type not like '%template_deployment';
$$;

-- Return the project ID from "ID" or "projects/ID/...". Return null for the wildcards "-" and "_",
-- and for a project number: a project that is named both ways would seem to be two. Inlined.
create or replace function kl_internal.google_project(p_text text)
returns text
language sql immutable parallel safe
as $$
    select substring(
        split_part(p_text, '/', case when p_text ^@ 'projects/' then 2 else 1 end) collate "C"
        from '^[a-z].*'
    );
$$;

-- The region or location of a Google object, "global", or null. A zone becomes its region.
create or replace function kl_internal.google_region(p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_id    constant text := p_attributes ->> 'id';
    v_scope constant text := case when v_id ^@ 'projects/' then split_part(v_id, '/', 3) end;
    v_place text;
begin
    -- Snapshots and instance templates are global, although a snapshot stores the zone of its disk,
    -- and a template the region of its subnetwork.
    if v_scope = 'global'
        or p_type in ('google_compute_snapshot', 'google_compute_instance_template')
    then
        return 'global';
    end if;
    v_place := coalesce(
        case when v_scope in ('regions', 'zones', 'locations') and p_type <> 'google_client_config'
            then nullif(split_part(v_id, '/', 4), '')
        end,
        nullif(p_attributes ->> 'region', ''), nullif(p_attributes ->> 'location', ''),
        nullif(p_attributes ->> 'zone', ''), nullif(p_attributes ->> 'location_id', ''),
        case when p_type = 'google_spanner_instance'
            then replace(p_attributes ->> 'config', 'regional-', '')
        end
    );
    if v_place is null then
        return case when kl_internal.is_global_in_google(p_type) then 'global' end;
    end if;
    -- Keep the last segment in lower case, because the value can be a URL, or in capitals.
    v_place := lower(split_part(v_place, '/', -1));
    if v_place in ('us-central', 'europe-west') then  -- App Engine omits the final 1
        return v_place || '1';
    end if;
    return coalesce(substring(v_place from '^[a-z]+-[a-z]+[0-9]+'), v_place);
end;
$$;

-- Whether a Google object that names no region, zone or location is global. The ID of a Compute
-- Engine object already shows that, but the global google_compute_* types are included because a
-- planned object has no ID yet. Inlined.
create or replace function kl_internal.is_global_in_google(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ any ('{
        google_access_context_manager_, google_billing_, google_cloud_identity_, google_dns_,
        google_folder, google_iam_, google_logging_, google_monitoring_, google_org_policy_,
        google_organization_, google_project, google_pubsub_schema, google_pubsub_subscription,
        google_pubsub_topic, google_secret_manager_secret, google_service_account,
        google_service_networking_, google_tags_tag_,
        google_compute_backend_, google_compute_firewall, google_compute_global_,
        google_compute_health_check, google_compute_http, google_compute_image,
        google_compute_managed_ssl_, google_compute_network_firewall_,
        google_compute_network_peering, google_compute_project_, google_compute_security_policy,
        google_compute_shared_vpc_, google_compute_ssl_, google_compute_target_http,
        google_compute_url_map
    }') or p_type in ('google_compute_network', 'google_compute_route');
$$;
