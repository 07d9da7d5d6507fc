-- What makes two sets of attributes the same real object. Duplicates, the guards of a plan,
-- imports, the history and refreshes all build on this file. The same object has the same kind
-- (object_kind), and the first of these that it has:
--
-- 1. a unique ID (unique_id), such as the accessor of a Vault mount;
-- 2. an ARN, a self_link or an Azure resource ID, which names the account, too;
-- 3. its name (object_name).
--
-- The first two are "identifiers", and references/resource_identifiers.sql indexes them. A name
-- repeats in other accounts, clusters and servers, so it is weaker evidence: objects that share
-- only a name are "namesakes".

-- Whether two objects of a type have the same identifier. Null if they have none to compare.
-- Inlined.
create or replace function kl_internal.has_same_identifier(p_type text, p_one jsonb, p_other jsonb)
returns boolean
language sql immutable parallel safe
as $$
    select coalesce(
        kl_internal.unique_id(p_type, p_one) = kl_internal.unique_id(p_type, p_other),
        kl_internal.cloud_path(p_one) = kl_internal.cloud_path(p_other)
    );
$$;

-- An object's ARN, self_link or Azure resource ID, or null. Inlined.
create or replace function kl_internal.cloud_path(p_attributes jsonb)
returns text
language sql immutable parallel safe
as $$
    select coalesce(
        kl_internal.known_text(p_attributes ->> 'arn'),
        kl_internal.known_text(p_attributes ->> 'self_link'),
        case when p_attributes ->> 'id' ilike '/subscriptions/%'
            then kl_internal.known_text(lower(p_attributes ->> 'id'))  -- Azure ignores case
        end
    );
$$;

-- A generated value that no other object of the type has, or null. An ID that is a name does not
-- qualify: it survives a replacement, and a rename changes it. Inlined.
create or replace function kl_internal.unique_id(p_type text, p_attributes jsonb)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.known_text(case
        when p_type in ('terraform_data', 'null_resource') then p_attributes ->> 'id'
        when p_type = 'random_password' then p_attributes ->> 'result'
        when p_type = 'aws_iam_policy' then p_attributes ->> 'policy_id'
        when p_type = 'aws_key_pair' then p_attributes ->> 'key_pair_id'
        when p_type = 'aws_db_instance' then p_attributes ->> 'resource_id'
        when p_type = 'aws_rds_cluster' then p_attributes ->> 'cluster_resource_id'
        when p_type = 'aws_ecs_task_definition' then p_attributes ->> 'arn'
        -- The IDs of EC2, such as vpc-0a1b2c3d4e5f67890.
        when p_type ^@ 'aws_' and p_attributes ->> 'id' ~ '^[a-z-]+-0[0-9a-f]{16}$'
            then p_attributes ->> 'id'
        when p_type ^@ 'aws_' then p_attributes ->> 'unique_id'
        when p_type = 'google_compute_instance' then p_attributes ->> 'instance_id'
        when p_type ^@ 'google_' then coalesce(p_attributes ->> 'unique_id', p_attributes ->> 'uid')
        when p_type in ('azurerm_linux_virtual_machine', 'azurerm_windows_virtual_machine')
            then p_attributes ->> 'virtual_machine_id'
        when p_type = 'azurerm_user_assigned_identity' then p_attributes ->> 'principal_id'
        when p_type ^@ 'azurerm_'
            then coalesce(p_attributes ->> 'unique_id', p_attributes ->> 'guid')
        when p_type ^@ 'kubernetes_' then p_attributes #>> '{metadata,0,uid}'
        -- Before version 3 of the provider, metadata is a list.
        when p_type = 'helm_release' then
            (p_attributes ->> 'namespace') || '/' || (p_attributes ->> 'name') || '/' || coalesce(
                p_attributes #>> '{metadata,first_deployed}',
                p_attributes #>> '{metadata,0,first_deployed}'
            )
        -- A read updates only this copy of the uid.
        when p_type = 'kubectl_manifest' then p_attributes ->> 'live_uid'
        -- Users choose Grafana's uid, and a read of a Vault login can log in again.
        when p_type ^@ 'grafana_' or p_type ~ '^vault_.*_login$' then null
        -- Any other provider. Vault generates an accessor for each mount. A short value, such as
        -- the uid of a Unix user, is not unique.
        else pg_catalog.substring(coalesce(
            p_attributes ->> 'accessor', p_attributes ->> 'uuid', p_attributes ->> 'uid'
        ), '^.{8,}')
    end);
$$;

-- An object's ID, as in the column resource_id. A manifest has no attribute "id", so it gets the
-- ID that a typed resource would have.
create or replace function kl_internal.resource_id(p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
security definer  -- analysts call it through views, and may not call its helpers
set search_path = pg_catalog, pg_temp
as $$
begin
    if p_type = 'kubernetes_manifest' then
        return kl_internal.kubernetes_name(p_type, p_attributes);
    end if;
    return p_attributes ->> 'id';
end;
$$;

-- The name by which a provider finds an object among those of its kind, or null. Inlined.
create or replace function kl_internal.object_name(p_type text, p_attributes jsonb)
returns text
language sql immutable parallel safe
as $$
    select kl_internal.known_text(coalesce(
        case when kl_internal.is_kubernetes(p_type)
            then kl_internal.kubernetes_name(p_type, p_attributes)
        end,
        p_attributes ->> 'id'
    ));
$$;

-- One name for all types that manage the same objects, such as aws_lb for aws_alb. Null for a type
-- that can manage objects of any kind, unless p_attributes tell which. Inlined.
create or replace function kl_internal.object_kind(p_type text, p_attributes jsonb default null)
returns text
language sql immutable parallel safe
as $$
    select case
        when p_type = 'azapi_resource' then null
        when p_type = 'aws_s3_bucket_object' then 'aws_s3_object'
        when p_type = 'null_resource' then 'terraform_data'
        when p_type = 'cloudflare_record' then 'cloudflare_dns_record'
        when kl_internal.is_kubernetes(p_type)
            then kl_internal.kubernetes_kind(p_type, p_attributes)
        when p_type ^@ 'vault_' and p_type ~ '_(secret_backend|secrets_mount)$' then 'vault_mount'
        when p_type ^@ 'vault_' and p_type ~ '_auth_backend$' then 'vault_auth_backend'
        when p_type ^@ 'azurerm_'
        then regexp_replace(replace(p_type, 'web_app', 'app_service'), 'linux_|windows_', '')
        else replace(replace(p_type, 'aws_alb', 'aws_lb'), 'aws_default_', 'aws_')
    end;
$$;

-- Inlined.
create or replace function kl_internal.is_kubernetes(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ 'kubernetes_' or p_type = 'kubectl_manifest';
$$;

-- The API group and the kind of a Kubernetes object, such as kubernetes:apps/deployment. The API
-- version does not count, because a cluster serves one object under several versions.
create or replace function kl_internal.kubernetes_kind(p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_manifest constant jsonb := kl_internal.manifest_of(p_type, p_attributes);
    v_kind     text;
    v_group    text;
begin
    if p_type in ('kubernetes_manifest', 'kubectl_manifest') then
        v_kind := lower(kl_internal.known_text(v_manifest ->> 'kind'));
        v_group := coalesce(substring(v_manifest ->> 'apiVersion' from '^(.*)/'), '');
    else
        v_kind := regexp_replace(p_type, '^kubernetes_(default_)?|_v\d+(beta\d+)?$|_', '', 'g');
        v_group := case
            when v_kind in ('daemonset', 'deployment', 'statefulset') then 'apps'
            when v_kind in ('cronjob', 'job') then 'batch'
            when v_kind in ('ingress', 'ingressclass', 'networkpolicy') then 'networking.k8s.io'
            when v_kind ~ '^(cluster)?role(binding)?$' then 'rbac.authorization.k8s.io'
            when v_kind ~ '^(mutating|validating)' then 'admissionregistration.k8s.io'
            when v_kind in ('csidriver', 'storageclass') then 'storage.k8s.io'
            when v_kind in ('poddisruptionbudget', 'podsecuritypolicy') then 'policy'
            when v_kind = 'apiservice' then 'apiregistration.k8s.io'
            when v_kind = 'certificatesigningrequest' then 'certificates.k8s.io'
            when v_kind = 'endpointslice' then 'discovery.k8s.io'
            when v_kind = 'horizontalpodautoscaler' then 'autoscaling'
            when v_kind = 'priorityclass' then 'scheduling.k8s.io'
            when v_kind = 'runtimeclass' then 'node.k8s.io'
            else ''
        end;
    end if;
    return 'kubernetes:' || v_group || '/' || v_kind;
end;
$$;

-- NAMESPACE/NAME, or NAME for a Kubernetes object without a namespace.
create or replace function kl_internal.kubernetes_name(p_type text, p_attributes jsonb)
returns text
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_metadata constant jsonb := kl_internal.manifest_of(p_type, p_attributes) -> 'metadata';
begin
    return coalesce(nullif(v_metadata ->> 'namespace', '') || '/', '') || (v_metadata ->> 'name');
end;
$$;

-- The attributes of any Kubernetes resource in the form of a manifest. A typed resource has only
-- metadata. A state wraps a manifest in {value, type}, and a plan does not. Inlined.
create or replace function kl_internal.manifest_of(p_type text, p_attributes jsonb)
returns jsonb
language sql immutable parallel safe
as $$
    select case p_type
        when 'kubernetes_manifest'
            then coalesce(p_attributes #> '{manifest,value}', p_attributes -> 'manifest')
        when 'kubectl_manifest' then jsonb_build_object(
            'apiVersion', p_attributes -> 'api_version', 'kind', p_attributes -> 'kind',
            'metadata', jsonb_build_object(
                'namespace', p_attributes -> 'namespace', 'name', p_attributes -> 'name'
            )
        )
        else jsonb_build_object('metadata', p_attributes #> '{metadata,0}')
    end;
$$;

-- Whether a type's objects exist only in their state, or on the machine that runs Terraform. Two
-- states never share one, whatever its name. Inlined.
create or replace function kl_internal.is_local_type(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type ^@ any ('{terraform_,null_,random_,time_,tls_,local_,archive_}');
$$;

-- Whether all objects of a type have the same ID, such as "none" or "-", and no other name. Such an
-- ID identifies nothing. Test the type instead of the ID, because a bucket can also be named
-- "none". Inlined.
create or replace function kl_internal.has_constant_id(p_type text)
returns boolean
language sql immutable parallel safe
as $$
    select p_type = any (kl_internal.types_with_constant_id());
$$;

-- kl gets this list through pyengine/facts/generated.py. Inlined.
create or replace function kl_internal.types_with_constant_id()
returns text[]
language sql immutable parallel safe
as $$
    select array['random_password', 'random_shuffle'];
$$;

-- The attributes that identify an object of a plan, each as an "identifier", a part of its "name",
-- or a part of its "kind". kl sends only these, and gets the list through facts/generated.py. It
-- omits the unique IDs of AWS, Azure and Google, whose objects also have a cloud_path.
create or replace function kl_internal.identifying_attributes()
returns table (path text, part text)
language sql immutable parallel safe
as $$
    select unnest(array[
        'id', 'arn', 'self_link', 'accessor', 'uuid', 'uid', 'live_uid', 'metadata.0.uid'
    ]), 'identifier'
    union all
    select unnest(array[
        'name', 'namespace', 'metadata.0.name', 'metadata.0.namespace', 'manifest.metadata.name',
        'manifest.metadata.namespace', 'metadata.first_deployed', 'metadata.0.first_deployed'
    ]), 'name'
    union all
    select unnest(array['api_version', 'kind', 'manifest.apiVersion', 'manifest.kind']), 'kind';
$$;

-- A string, or null if it is empty, or a scrub or a mask has replaced any part of it. Such a value
-- cannot tell two objects apart. The body uses p_text only once, so that it is inlined with any
-- argument.
create or replace function kl_internal.known_text(p_text text)
returns text
language sql immutable parallel safe
as $$
    select nullif(pg_catalog.regexp_replace(p_text, '^.*\((scrubbed|sensitive value)\).*', ''), '');
$$;
