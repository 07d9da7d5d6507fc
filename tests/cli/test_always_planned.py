"""Only the resource types whose plan reads something else are always planned."""

import pytest

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.files.fingerprints import Fingerprints, Surroundings
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.variables import Variables


@pytest.mark.parametrize(
    ("always", "cached"),
    [
        ("okta_app_saml", "okta_app_user"),
        ("okta_app_oauth", "okta_app_group_assignment"),
        ("acme_certificate", "acme_registration"),
        ("databricks_workspace_file", "databricks_instance_profile"),
        ("vault_pki_secret_backend_cert", "vault_pki_secret_backend_role"),
        ("vault_token", "vault_token_auth_backend_role"),
        ("vault_approle_auth_backend_login", "vault_identity_mfa_login_enforcement"),
        ("vault_approle_auth_backend_role_secret_id", "vault_approle_auth_backend_role"),
    ],
)
def test_a_type_with_a_similar_name_is_cached(tmp_path, always, cached):
    (tmp_path / "main.tf").write_text(f'resource "{always}" "a" {{}}\nresource "{cached}" "a" {{}}')
    checkout, nothing = Checkout(tmp_path), Surroundings(None, None, {}, ())
    fingerprints = Fingerprints(checkout, Statements(checkout), Variables(tmp_path, []), nothing)
    assert [node.type for node, found in fingerprints.blocks() if found.volatile] == [always]


def _release(top, arguments, kind="helm_release"):
    (top / "main.tf").write_text(
        'variable "name" { default = "web" }\n'
        'locals { chart = "charts/web" }\n'
        'data "external" "x" {}\n'
        f'resource "{kind}" "a" {{\n{arguments}\n}}\n'
    )
    checkout, nothing = Checkout(top), Surroundings(None, None, {}, ())
    fingerprints = Fingerprints(checkout, Statements(checkout), checkout.variables, nothing)
    return fingerprints.of(Node("", f"{kind}.a"))


@pytest.mark.parametrize(
    "arguments",
    [
        'chart = "./charts/web"',
        'chart = "${path.module}/charts/${var.name}"',
        'for_each = toset(["web"])\nchart = "charts/${each.key}"',
        'chart = "nginx"\nvalues = [file("charts/web/values.yaml")]',
        'chart = "nginx"\npostrender = { binary_path = "charts/${var.name}/values.yaml" }',
        'chart = local.chart\nrepository = "oci://${data.external.x.id}"',
    ],
)
def test_the_hash_of_an_always_planned_block_covers_its_files(tmp_path, arguments):
    values = tmp_path / "charts/web/values.yaml"
    values.parent.mkdir(parents=True)
    values.write_text("replicas: 1")
    before = _release(tmp_path, arguments)
    assert before.gap is None
    (tmp_path / "charts/notes.txt").touch()
    assert _release(tmp_path, arguments).digest == before.digest
    values.write_text("replicas: 2")
    assert _release(tmp_path, arguments).digest != before.digest


@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        ("helm_release", 'chart = "./charts/${data.external.x.id}"'),
        ("helm_release", "values = [file(data.external.x.id)]"),
        ("helm_release", 'chart = "OUTSIDE"'),
        ("docker_image", "build {\ncontext = data.external.x.id\n}"),
        ("shell_script", ""),
    ],
)
def test_a_hash_that_may_lack_a_file_says_so(tmp_path, kind, arguments):
    root = tmp_path / "root"
    root.mkdir()
    assert _release(root, arguments.replace("OUTSIDE", str(tmp_path)), kind).gap


@pytest.mark.parametrize(
    ("template", "is_always_planned"),
    [
        ("# Made by templatefile().\nid = uuid()\n${name} $${file(x)}", False),
        ("id = ${uuid()}", True),
        ('%{ if fileexists("x") }x%{ endif }', True),
        ('${"}" == name ? abspath(".") : ""}', True),
    ],
)
def test_only_the_code_of_a_template_calls_functions(tmp_path, template, is_always_planned):
    (tmp_path / "start.tpl").write_text(template)
    found = _release(tmp_path, 'input = templatefile("start.tpl", {})', "terraform_data")
    assert bool(found.volatile) == is_always_planned
