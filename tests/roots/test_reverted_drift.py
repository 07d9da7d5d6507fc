"""A plan warns of the changes that undo a change made outside Terraform, and of no others."""

import json

import httpx
import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, item
from tests.support.modules.constructs_opentofu import ENCRYPTION
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs

pytestmark = pytest.mark.variant

CHANGED = "disk_item.changed (size changed outside Terraform)"
DELETED = "disk_item.deleted (deleted outside Terraform)"


def _warnings(summary):
    lines = summary.read_text().replace("`", "").splitlines()
    return [line.partition("reverts drift of ")[2] for line in lines if line.startswith("> - ")]


def _with_drift(repository, more=""):
    """Change three objects by hand, and edit another attribute of one of them."""
    disk = install_disk(repository.terraform)
    repository.root("app", REQUIRED + item("changed") + item("deleted") + more)
    repository.write("app/edited.tf", item("edited"))
    repository.apply()
    (disk / "deleted.json").unlink()
    for name, values in (("changed", {"size": 7}), ("edited", {"policy": "open", "etag": "2"})):
        path = disk / f"{name}.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | values))
    repository.edit("app/edited.tf", "size = 1", "size = 2")


def test_only_a_change_of_the_drifted_key_is_a_revert(repository):
    repository.root("app", 'R "a" { input = { "the owner" = "ops", team = "web" } }')
    repository.apply()
    state = httpx.get(repository.address("app")).text.replace('"ops"', '"oncall"')
    drifted = json.loads(state) | {"serial": 100}
    httpx.post(repository.address("app") + "?source=refresh", json=drifted).raise_for_status()

    summary = repository.top / "s.md"
    repository.plan("-summary s.md")
    assert summary.read_text().startswith("### Plan: 1 to change; 1 drift warning\n")
    assert _warnings(summary) == ["terraform_data.a (input changed outside Terraform)"]

    repository.edit("app/main.tf", '"ops", team = "web"', '"oncall", team = "api"')
    repository.plan("-summary s.md")
    assert summary.read_text().startswith("### Plan: 1 to change\n")

    # The new value is not known yet, but the block sets it.
    repository.write("app/main.tf", 'R "new" {}\nR "a" { input = T.new.id }')
    repository.plan("-summary s.md")
    assert _warnings(summary) == ["terraform_data.a (input changed outside Terraform)"]


def test_a_recursive_run_prints_a_warning_once(repository):
    repository.root("app", 'R "a" { input = "ops" }')
    repository.apply()
    state = httpx.get(repository.address("app")).text.replace('"ops"', '"oncall"')
    drifted = json.loads(state) | {"serial": 100}
    httpx.post(repository.address("app") + "?source=refresh", json=drifted).raise_for_status()

    planned = repository.plan()
    assert (planned.out.count("reverts drift"), planned.err.count("reverts drift")) == (0, 1)

    prompted = repository.kl("apply -recursive", answers="yes\n")
    assert (prompted.out + prompted.err).count("reverts drift") == 1
    assert prompted.out.index("reverts drift") < prompted.out.index("Do you want")


@pytest.mark.costly
@pytest.mark.parametrize("is_stored", [False, True])
def test_a_single_plan_and_a_preview_warn(repository, is_stored):
    repository.root("net", 'output "id" { value = 1 }')
    _with_drift(repository, 'READ(net)\nR "reader" { input = O.net.id }')
    if is_stored:
        repository.kl("refresh -recursive")
    repository.kl_in("app", "plan -changed -refresh -summary s.md")
    assert _warnings(repository.top / "app/s.md") == [CHANGED, DELETED]

    repository.edit("net/main.tf", "1", "2")
    assert "preview" in repository.plan("-out review.json -summary s.md").table["app"][1]
    assert _warnings(repository.top / "s.md") == [CHANGED, DELETED]


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_encrypted_plan_warns(repository):
    settings = ENCRYPTION % "plan" + "state { method = method.aes_gcm.m }\n"
    _with_drift(repository, f"terraform {{\nencryption {{{settings}}}\n}}")
    repository.plan("-refresh -summary s.md")
    assert _warnings(repository.top / "s.md") == [CHANGED, DELETED]


@pytest.mark.costly
def test_a_file_that_a_fresh_checkout_lacks_is_no_drift(repository, tmp_path):
    install_providers(repository.terraform, "local")
    names = {"relative": "a", "absolute": repository.top / "app/b", "outside": tmp_path / "c"}
    blocks = [
        f'resource "local_file" "{name}" {{\nfilename = "{path}"\ncontent = ""\n}}'
        for name, path in names.items()
    ]
    repository.root("app", "\n".join(blocks))
    repository.apply()
    for path in names.values():
        (repository.top / "app" / path).unlink()
    assert repository.plan("-refresh -summary s.md").table["app"][1] == "3 to create"
    assert _warnings(repository.top / "s.md") == ["local_file.outside (deleted outside Terraform)"]

    (repository.top / "app/a").write_text("edited by hand")
    assert "local_file.relative (content changed outside" in repository.plan("-refresh").err


@pytest.mark.costly
def test_a_plan_that_keeps_stored_drift_may_edit_the_same_attribute(repository):
    blocks = [
        'R "list" { input = tolist(["first", "ops"]) }',
        'R "document" { input = jsonencode({ owner = "ops", teams = ["first"] }) }',
        'R "secret" { input = sensitive("ops") }',
    ]
    repository.root("app", "\n".join(blocks))
    repository.apply()
    state = httpx.get(repository.address("app")).text.replace('"ops', '"oncall')
    drifted = json.loads(state) | {"serial": 100}
    httpx.post(repository.address("app") + "?source=refresh", json=drifted).raise_for_status()
    repository.plan("-summary s.md")
    assert len(_warnings(repository.top / "s.md")) == 3

    adopted = "\n".join(blocks).replace("ops", "oncall").replace('"first"', '"new", "first"')
    repository.write("app/main.tf", adopted)
    repository.plan("-summary s.md")
    assert (repository.top / "s.md").read_text().startswith("### Plan: 2 to change\n")
