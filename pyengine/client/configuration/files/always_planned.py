"""The resource types whose plan can differ with the same arguments and the same state.

`-changed` never skips such a block, and refreshes all its instances. So a pattern must not match
more than it needs to: `okta_app_*` would include every assignment of a user.

The lists are model-labelled. For the providers of the view kl.examined_providers, at the releases
that it names, a script searched the functions that run during a plan (CustomizeDiff, ModifyPlan,
plan modifiers, DiffSuppressFunc and StateFunc) for uses of the clock, of files and of a client. For
AWS, it searched the call graph of the binary. A script can miss a type. The comments name the
sources, relative to each provider's repository.

A type is left out if it makes such a call only for an object that changes anyway, or only to
validate. Examples are `aws_dynamodb_table`, `aws_instance`, `aws_sfn_state_machine`,
`azurerm_linux_web_app`, `google_bigquery_table` and `github_actions_secret`.

The types of other providers come without a source. A probe plans all blocks of those providers
(planning/caching/examined.py), so an entry adds the refresh, and overrides `assume_unchanged`.
"""

from typing import Final

_READ_THE_CLOCK: Final = (
    "acme_certificate",
    "argocd_*_token",
    "aws_acm_certificate",  # internal/service/acm: resourceCertificate
    "cloudflare_*access_service_token",
    "cloudflare_origin_ca_certificate",
    "gitlab_*_access_token",
    # internal/resources/grafana/resource_service_account_rotating_token.go
    "grafana_*_rotating_token",
    "time_rotating",  # internal/modifiers/timemodifier/replace_if_outdated.go
    "tls_*_cert",  # internal/provider/common.go
    "vault_pki_secret_backend_cert",  # vault/resource_pki_secret_backend_cert.go
    "vault_pki_secret_backend_sign",  # vault/resource_pki_secret_backend_sign.go
)
# The provider renews such a credential when it reads it, or finds that it has expired.
EXPIRE: Final = (
    "vault_*_auth_backend_login",
    "vault_approle_auth_backend_role_secret_id",
    "vault_terraform_cloud_secret_creds",
    "vault_token",
)
_READ_FILES: Final = (
    "archive_file",  # internal/provider/zip_archiver.go, when it refreshes
    "cloudflare_worker_version",
    "cloudflare_workers_script",
    "databricks_dbfs_file",
    "databricks_file",
    "databricks_global_init_script",
    "databricks_notebook",
    "databricks_workspace_file",
    "google_apigee_api",  # google/services/apigee/resource_apigee_api.go
    "google_apigee_sharedflow",  # google/services/apigee/resource_apigee_sharedflow.go
    "google_storage_bucket_object",  # google/services/storage/resource_storage_bucket_object.go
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
    # internal/service/directconnect: resourceGatewayAssociationProposal
    "aws_dx_gateway_association_proposal",
    "docker_image",
    "docker_registry_image",
    "docker_service",
    "google_storage_object_acl",  # google/services/storage/resource_storage_object_acl.go
    "helm_release",  # helm/resource_helm_release.go; helm_releases.py has the exceptions
    "kubernetes_manifest",  # manifest/provider/plan.go
    "kustomization_resource",
    "vault_pki_secret_backend_root_cert",  # vault/resource_pki_secret_backend_root_cert.go
)
ALWAYS_PLANNED: Final = (
    *_READ_THE_CLOCK,
    *EXPIRE,
    *_READ_FILES,
    *RUN_PROGRAMS,
    *_READ_OTHER_INPUTS,
)
