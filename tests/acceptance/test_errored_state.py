"""The manual's recipe for an errored.tfstate that a colleague's apply has outdated."""

import json
import shlex
import shutil
from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.processes.waiting import wait_for
from tests.support.project.pages import PAGES, blocks

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("jq"), reason="jq is not on PATH"),
]

WEB = """
resource "terraform_data" "web" {
  for_each         = { blue = %d, green = %d }
  triggers_replace = each.value
}
"""
JOB = """
resource "terraform_data" "job" {
  provisioner "local-exec" { command = "touch begun; until [ -e go ]; do sleep 0.1; done" }
}
"""
QUEUE = 'resource "terraform_data" "queue" {}\n'


@pytest.fixture(autouse=True)
def _outdated(terraform, backend):
    """An apply loses its lock. It and a later one each create an object, and replace another."""
    terraform.apply(WEB % (1, 1))
    terraform.write(WEB % (2, 1) + JOB)
    with terraform.running("apply", "-auto-approve") as running:
        wait_for((terraform.folder / "begun").exists)
        [lock] = backend.server.call("state_status", state=backend.name)["locks"]
        backend.server.call("unlock_state", state=backend.name, lock_id=lock["lock_id"])
        terraform.write("", "go")
        assert running.finish().exit_code == 1
    terraform.apply(WEB % (1, 2) + QUEUE)


def _merge(terraform, after_pull=":"):
    page = blocks(PAGES["docs/operate/recovery.md"])
    addresses, recipe = (block for block in page if block.section.startswith("merge-an-outdated"))
    terraform.write(addresses.text, addresses.file)
    script = f"""
        terraform() {{ {shlex.join(terraform.program)} "$@"; }}
        kl() {{ {kl(terraform).program[0]} "$@"; [ "$2" != pull ] || {after_pull}; }}
        {recipe.text}
    """
    return replace(terraform, program=("bash", "-c")).attempt(script)


def _ids(document):
    return {
        instance.get("index_key", resource["name"]): instance["attributes"]["id"]
        for resource in document["resources"]
        for instance in resource["instances"]
    }


def test_the_objects_of_both_applies_are_kept(terraform, backend):
    mine = _ids(json.loads((terraform.folder / "errored.tfstate").read_text()))
    theirs = _ids(backend.get().json())
    done = _merge(terraform)
    assert done.exit_code == 0, done.err
    assert _ids(backend.get().json()) == theirs | {"job": mine["job"], "blue": mine["blue"]}
    terraform.write(WEB % (2, 2) + JOB + QUEUE)
    terraform("plan", "-detailed-exitcode")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_write_during_the_merge_is_not_lost(terraform, backend):
    terraform.write('resource "terraform_data" "late" {}', "late.tf")
    done = _merge(terraform, after_pull="terraform apply -auto-approve")
    assert done.exit_code != 0
    assert "serial" in done.err
    assert "late" in _ids(backend.get().json())
