"""Only the resource types whose plan reads something else are always planned."""

import pytest

from pyengine._workflows.configuration.checkout import Checkout
from pyengine._workflows.configuration.fingerprints import Fingerprints, Surroundings
from pyengine._workflows.configuration.statements import Statements
from pyengine._workflows.configuration.variables import Variables


@pytest.mark.parametrize(
    ("always", "cached"),
    [
        ("okta_app_saml", "okta_app_user"),
        ("okta_app_oauth", "okta_app_group_assignment"),
        ("acme_certificate", "acme_registration"),
        ("databricks_workspace_file", "databricks_instance_profile"),
        ("vault_pki_secret_backend_cert", "vault_pki_secret_backend_role"),
    ],
)
def test_a_type_with_a_similar_name_is_cached(tmp_path, always, cached):
    (tmp_path / "main.tf").write_text(f'resource "{always}" "a" {{}}\nresource "{cached}" "a" {{}}')
    checkout, nothing = Checkout(tmp_path), Surroundings(None, None, {}, ())
    fingerprints = Fingerprints(checkout, Statements(checkout), Variables(tmp_path, []), nothing)
    assert [node.type for node, found in fingerprints.blocks() if found.volatile] == [always]
