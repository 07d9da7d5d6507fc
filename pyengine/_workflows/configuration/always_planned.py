"""The resource types whose plan can differ with the same arguments and the same state.

`-changed` never skips such a block, and refreshes all its instances. So a pattern must not match
more than it needs to: `okta_app_*` would include every assignment of a user.
"""

from typing import Final

_READ_THE_CLOCK: Final = (
    "acme_certificate",
    "argocd_*_token",
    "aws_acm_certificate",
    "cloudflare_*access_service_token",
    "cloudflare_origin_ca_certificate",
    "gitlab_*_access_token",
    "grafana_*_rotating_token",
    "time_rotating",
    "tls_*_cert",
    "vault_pki_secret_backend_cert",
    "vault_pki_secret_backend_sign",
)
# The provider renews such a credential when it reads it, or finds that it has expired.
EXPIRE: Final = (
    "vault_*_auth_backend_login",
    "vault_approle_auth_backend_role_secret_id",
    "vault_terraform_cloud_secret_creds",
    "vault_token",
)
_READ_FILES: Final = (
    "archive_file",
    "cloudflare_worker_version",
    "cloudflare_workers_script",
    "databricks_dbfs_file",
    "databricks_file",
    "databricks_global_init_script",
    "databricks_notebook",
    "databricks_workspace_file",
    "google_apigee_api",
    "google_apigee_sharedflow",
    "google_storage_bucket_object",
    "okta_app_auto_login",
    "okta_app_basic_auth",
    "okta_app_bookmark",
    "okta_app_oauth",
    "okta_app_saml",
    "okta_app_secure_password_store",
    "okta_app_shared_credentials",
    "okta_app_swa",
    "okta_app_three_field",
    "okta_org_configuration",
    "okta_theme",
)
# Their program may read any file.
RUN_PROGRAMS: Final = ("ko_build", "shell_script")
# These ask a server, or read the environment.
_READ_OTHER_INPUTS: Final = (
    "docker_image",
    "docker_registry_image",
    "docker_service",
    "helm_release",
    "kubernetes_manifest",
    "kustomization_resource",
    "vault_pki_secret_backend_root_cert",
)
ALWAYS_PLANNED: Final = (
    *_READ_THE_CLOCK,
    *EXPIRE,
    *_READ_FILES,
    *RUN_PROGRAMS,
    *_READ_OTHER_INPUTS,
)
