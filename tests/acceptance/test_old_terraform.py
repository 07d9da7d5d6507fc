"""With nothing cached, Terraform 1.5 gives analysts and policies what the current release gives."""

import json
import re
import sys
from dataclasses import replace

import pytest

from pyengine.install import tree
from tests.provider_stub.install import install_program
from tests.support.estates import aws_plans
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import OLD_BINARIES, Terraform, programs
from tests.support.processes.forking import KL
from tests.support.servers.service import running_server

pytestmark = [pytest.mark.slow, pytest.mark.costly]

MAIN = """
terraform {
  required_providers { safe = { source = "acme/safe" } }
}
locals { door = { pin = "planted-pin" } }
resource "safe_door" "a" {
  single = local.door
  list   = [{ label = "front", pin = "planted-0" }]
  set    = [local.door]
  map    = { a = local.door }
  single_block { pin = "planted-1" }
  list_block { pin = "planted-2" }
  set_block { pin = "planted-3" }
  map_block "a" { pin = "planted-4" }
}
resource "random_password" "db" { length = 20 }
resource "tls_private_key" "deploy" { algorithm = "ED25519" }
resource "local_sensitive_file" "a" {
  filename = "secret.txt"
  content  = "planted-content"
}
data "local_sensitive_file" "a" { filename = local_sensitive_file.a.filename }
resource "null_resource" "copies" {
  triggers = {
    public = "searchable"
    url    = "planted ${random_password.db.result}"
    read   = data.local_sensitive_file.a.content
    nested = safe_door.a.map.a.pin
    block  = safe_door.a.list_block[0].pin
    set    = one(safe_door.a.set_block).pin
  }
}
resource "terraform_data" "copy" { input = "planted ${tls_private_key.deploy.private_key_pem}" }
resource "terraform_data" "public" { input = { team = "searchable" } }
data "null_data_source" "copy" { inputs = { a = "planted ${random_password.db.result}" } }
"""
PLANNED = """
    select state_name, address, string #>> '{}' as message
    from planned_changes,
        jsonb_path_query(jsonb_build_array(previous_attributes, attributes), '$.**') as string
    where string #>> '{}' ~ '^front$|planted'
"""
_RANDOM = re.compile(r"\b[a-z]+-[0-9a-f]{8,}\b|AROA\w+|db-[A-Z0-9]{20,}|\d{4}-\d\d-\d\dT[\d:.]+Z")


@pytest.fixture
def with_both(newest_cluster, tmp_path):
    """Run a function with each release on a new installation, and return the two results."""
    if not OLD_BINARIES:
        pytest.skip("KL_TEST_OLD_BINARIES is not set")

    def run(observe):
        for name, binary in (("old", OLD_BINARIES[0]), ("new", programs()["terraform"])):
            terraform = Terraform(tmp_path / name, binary)
            with newest_cluster.clone() as database, running_server(database) as server:
                kl = replace(terraform, program=(KL,), variables={"KL_STATE_URL": server.url})
                yield observe(terraform, kl, server)

    return run


def marked_paths(value, mark, path=()):
    if value == mark:
        return {path}
    if not isinstance(value, dict | list):
        return set()
    members = value.items() if isinstance(value, dict) else enumerate(value)
    return set().union(*(marked_paths(part, mark, (*path, key)) for key, part in members))


def marks_of(plan):
    sides = {
        (change["address"], side): change["change"][side]
        for change in plan["resource_changes"]
        for side in ("before_sensitive", "after_sensitive")
    }
    return marked_paths(sides, mark=True)


def observe_secrets(terraform, kl, server):
    install_providers(terraform, "local", "null", "random", "tls")
    mirror = terraform.folder.with_name(f"{terraform.folder.name}-providers")
    command = [sys.executable, "-m", "tests.provider_stub.safe"]
    install_program(mirror, command, source="registry.terraform.io/acme/safe")
    terraform.write(MAIN)
    terraform("init")
    terraform.apply()
    server.backend("s").post(terraform("state", "pull").encode()).raise_for_status()
    kl.write(PLANNED, "planned.sql")
    seen = {}
    for flag in ("-replace=safe_door.a", "-destroy"):
        terraform("plan", flag, "-out=plan")
        plan = terraform("show", "-json", "plan")
        seen[flag] = marks_of(json.loads(plan))
        kl.write(plan, "plan.json")
        messages = kl.attempt("check", "-json", "-policy=planned.sql", "s=plan.json").out
        assert "front" in messages, messages
        assert "planted" not in messages

    kl.write(terraform("providers", "schema", "-json"), "schemas.json")
    kl("provider", "import", "schemas.json")
    # The uploaded state had earlier versions elsewhere.
    assert server.rows("select cause from kl.incomplete_states") == [("unknown history",)]
    attributes = dict(server.rows("select address, attributes from kl.resources"))
    assert "planted" not in json.dumps(attributes)
    assert attributes.pop("safe_door.a")["list"][0]["label"] == "front"
    return seen | {"masks": marked_paths(attributes, "(sensitive value)")}


def test_secrets_and_their_copies(with_both):
    old, new = with_both(observe_secrets)
    assert old["masks"] == new["masks"]
    assert old["-destroy"] == new["-destroy"]
    assert old["-replace=safe_door.a"] >= new["-replace=safe_door.a"]  # 1.5 marks more copies


def observe_aws(terraform, kl, server):
    state, plan = aws_plans.make_state_and_plan(terraform)
    server.backend("s").post(state).raise_for_status()
    kl.write(json.dumps(plan), "plan.json")
    policies = [f"-policy={path}" for path in sorted(tree.directory().glob("policies/*.sql"))]
    checked = json.loads(kl.attempt("check", "-json", *policies, "s=plan.json").out)
    seen = {
        "resources": server.rows("select address, attributes from kl.resources order by 1"),
        "violations": [row for policy in checked["policies"] for row in policy["violations"]],
        "unchecked": [row for policy in checked["policies"] for row in policy["unchecked"]],
        "marks": marks_of(plan),
    }
    seen["references"] = server.rows(
        "select address, attribute, used_address from kl.resource_references"
    )
    return {name: sorted(_RANDOM.sub("", str(row)) for row in rows) for name, rows in seen.items()}


def test_queries_references_and_policies(with_both):
    old, new = with_both(observe_aws)
    for name in new:
        assert new[name], name
        assert old[name] == new[name], name
