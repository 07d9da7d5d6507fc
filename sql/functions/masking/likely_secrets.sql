-- Detect missing marks by checking attributes that are known to be sensitive.
--
-- The Terraform version in a state does not prove that its marks are complete. terraform state pull
-- and init -migrate-state write their own version into a state from before 1.8, but add no marks.

-- Common resource types, each with an attribute that its provider calls sensitive. Inlined.
create or replace function kl_internal.known_secrets()
returns jsonb
language sql immutable parallel safe
as $$
    select '{
        "aws_api_gateway_api_key": "value",
        "aws_cognito_user_pool_client": "client_secret",
        "aws_db_instance": "password",
        "aws_docdb_cluster": "master_password",
        "aws_elasticache_replication_group": "auth_token",
        "aws_iam_access_key": "secret",
        "aws_rds_cluster": "master_password",
        "aws_redshift_cluster": "master_password",
        "aws_secretsmanager_secret_version": "secret_string",
        "aws_ssm_parameter": "value",
        "aws_vpn_connection": "tunnel1_preshared_key",
        "azuread_application_password": "value",
        "azurerm_key_vault_secret": "value",
        "azurerm_kubernetes_cluster": "kube_config_raw",
        "azurerm_storage_account": "primary_access_key",
        "google_secret_manager_secret_version": "secret_data",
        "google_service_account_key": "private_key",
        "google_sql_user": "password",
        "kubernetes_secret": "data",
        "kubernetes_secret_v1": "data",
        "local_sensitive_file": "content",
        "random_bytes": "base64",
        "random_password": "result",
        "tls_private_key": "private_key_pem",
        "vault_generic_secret": "data_json",
        "vault_kv_secret_v2": "data_json"
    }'::jsonb;
$$;

-- Check the versions p_from_no to p_to_no for an attribute from known_secrets that lacks its mark.
-- If a version wrote one, set the flag unmarked (the marks may be incomplete) on all objects that
-- it wrote, because other marks may be missing too. Data sources are not checked, because OpenTofu
-- does not store the marks of their schemas. Returns whether any object was flagged.
create or replace function kl_internal.flag_unmarked(
    p_state_id uuid,
    p_from_no  bigint,
    p_to_no    bigint
)
returns boolean
language plpgsql volatile
set search_path = pg_catalog, pg_temp
set enable_seqscan = off  -- the table grows
as $$
declare
    -- Map the digest of each resource block of a type in known_secrets to that type's sensitive
    -- attribute.
    v_attributes constant jsonb := (
        select jsonb_object_agg(b.digest, k.value)
        from jsonb_each(kl_internal.known_secrets()) as k
        cross join lateral (
            select b.digest
            from kl_internal.blocks as b
            where b.type = k.key and b.state_id = p_state_id and b.mode = 'managed'
            offset 0
        ) as b
    );
begin
    if v_attributes is null then
        return false;
    end if;
    update kl_internal.objects as o
    set unmarked = true
    where o.state_id = p_state_id and not o.unmarked and o.opened_no = any (array(
        select v.version_no
        from kl_internal.state_versions as v
        where v.state_id = p_state_id and v.version_no between p_from_no and p_to_no
            and v.source in ('http_backend', 'import', 'apply', 'refresh')
            and not kl_internal.omits_marks(v.terraform_version)
            and exists (
                select
                from kl_internal.objects as w
                cross join lateral (select v_attributes ->> w.block::text) as a (name)
                where w.state_id = p_state_id and w.opened_no = v.version_no and case
                    when a.name is null then false
                    -- Assume that the mark exists if the raw JSON has a path step with the
                    -- attribute's name. This avoids parsing the object.
                    when strpos(w.body::text, '"value":"' || a.name || '"') > 0 then false
                    else kl_internal.projected(w.body) -> 'attributes' ? a.name
                end
                offset 0
            )
    ));
    return found;
end;
$$;
