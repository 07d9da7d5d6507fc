"""-changed skips a block only while it has a reason to believe that nothing is to be done."""

import json

import pytest

from tests.support.clouds.disk import REQUIRED, SharedDisk, install_disk, item, use_account
from tests.support.modules.constructs_opentofu import ENCRYPTION
from tests.support.modules.scoped_plans import install_providers, is_native, run, with_receipts
from tests.support.modules.terraform import programs
from tests.support.servers.guarded import Guarded
from tests.support.servers.service import running_server
from tests.support.teams.branches import PAUSE, Team

pytestmark = pytest.mark.variant

APPLY = "apply -changed -auto-approve"
PRINT_CALLS = """
import sys
from pyengine.client.planning.preparing.state_client import StateClient
call = StateClient.call
def printing(self, name, **arguments):
    print(name, arguments, file=sys.stderr)
    return call(self, name, **arguments)
StateClient.call = printing
"""


def _confirmed(terraform, text, **options):
    """Apply a configuration, and give every block a receipt. Return the account's directory."""
    disk = install_disk(terraform, **options)
    terraform.write(REQUIRED + text)
    terraform("init")
    terraform.apply()
    run(terraform, "plan -changed -refresh")
    return disk


def _sizes(disk):
    return {path.stem: json.loads(path.read_text())["size"] for path in disk.glob("*.json")}


def _resize(disk, name, size):
    path = disk / f"{name}.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"size": size}))


@pytest.mark.costly
def test_a_replacement_ends_the_proof_of_its_dependents(terraform):
    child = item("child", "depends_on = [disk_item.parent]")
    disk = _confirmed(terraform, item("parent") + child + item("idle"))
    run(terraform, f"{APPLY} -replace=disk_item.parent")
    (disk / "child.json").unlink()  # as the service does with the parent's destruction
    done = run(terraform, APPLY)
    assert "disk_item.idle" not in done.out
    assert _sizes(disk).keys() == {"parent", "child", "idle"}


@pytest.mark.costly
def test_a_restored_parent_brings_back_the_blocks_that_wait_for_it(terraform):
    others = item("child", "depends_on = [disk_item.parent]") + item("idle")
    disk = _confirmed(terraform, item("parent") + others)
    (disk / "parent.json").unlink()
    (disk / "child.json").unlink()
    terraform.write(REQUIRED + item("parent").replace("1", "2") + others)
    assert "planned 2 of 3 blocks" in run(terraform, APPLY).err
    assert _sizes(disk) == {"parent": 2, "child": 1, "idle": 1}


@pytest.mark.costly
def test_a_parent_that_a_target_restores_ends_the_proof_of_its_dependents(terraform):
    child = item("child", "depends_on = [disk_item.parent]")
    disk = _confirmed(terraform, item("parent") + child + item("idle"))
    (disk / "parent.json").unlink()
    (disk / "child.json").unlink()
    run(terraform, "apply -auto-approve -refresh -target=disk_item.parent")
    run(terraform, APPLY)
    assert _sizes(disk).keys() == {"parent", "child", "idle"}


@pytest.mark.opentofu
@pytest.mark.parametrize("flag", ["", "-refresh=false"])
def test_a_new_dependency_is_stored(terraform, backend, flag):
    with_receipts(terraform, 'R "network" {}\nR "server" {\n{{=>depends_on = [T.network]}}\n}')
    assert "other dependencies" in run(terraform, "plan -changed").err
    assert is_native(run(terraform, f"{APPLY} {flag}").err)
    stored = {each["name"]: each["instances"][0] for each in backend.get().json()["resources"]}
    assert stored["server"]["dependencies"] == ["terraform_data.network"]
    assert "other dependencies" not in run(terraform, "plan -changed").err


def test_an_empty_place_is_noticed_without_an_edit(terraform):
    _confirmed(terraform, "".join(map(item, "abcde")))
    empty = use_account(terraform, "new")
    assert "found none of the objects" in run(terraform, APPLY, 1).err
    assert _sizes(empty) == {}
    run(terraform, f"{APPLY} -accept-deletions")
    assert _sizes(empty).keys() == set("abcde")


@pytest.mark.costly
def test_one_deleted_object_is_no_other_place(terraform):
    disk = _confirmed(terraform, "".join(map(item, "abc")))
    (disk / "a.json").unlink()
    assert "planned 0 of 3 blocks" in run(terraform, APPLY).err


@pytest.mark.costly
def test_a_deleted_sample_is_no_other_place_if_the_other_objects_exist(terraform):
    disk = _confirmed(terraform, "".join(map(item, "abcde")))
    for name in "abc":
        (disk / f"{name}.json").unlink()
    run(terraform, APPLY)
    assert _sizes(disk).keys() == set("abcde")


@pytest.mark.costly
def test_an_unexamined_block_that_is_left_out_is_named(folder, backend, tmp_path):
    waiting = item("a", "depends_on = [T.job]")
    text = (
        f'R "job" {{\ntriggers_replace = "old-job"\n{PAUSE}\n}}\nR "dns" {{ input = "old-dns" }}\n'
    )
    team = Team(folder, backend, text + waiting, services=[SharedDisk(tmp_path)])
    bob = team.clone("bob")
    team.main.commit("main.tf", "old-job", "new-job")
    with team.main.applying():
        bob.commit("main.tf", "old-dns", "new-dns")
        assert "another run is changing disk_item.a" in bob.kl(APPLY)
    assert team.has("new-dns")


@pytest.mark.costly
def test_an_unexamined_provider_is_planned_without_a_refresh(terraform):
    disk = _confirmed(terraform, item("a") + item("b"), assumes_unchanged=False)
    assert "planned 2 of 2 blocks" in run(terraform, "plan -changed").err

    _resize(disk, "b", 9)
    terraform.write(REQUIRED + item("a").replace("1", "2") + item("b"))
    done = run(terraform, f"{APPLY} -explain")
    assert "disk_item.b: planned without a refresh, because its provider acme/disk" in done.err
    assert _sizes(disk) == {"a": 2, "b": 9}

    terraform.write('assume_unchanged = ["disk_*"]', ".kl.toml")
    assert "planned 1 of 2 blocks" in run(terraform, "plan -changed").err


@pytest.mark.costly
@pytest.mark.parametrize("plan", ["plan", "plan -target=disk_item.a"])
def test_a_reverted_edit_undoes_the_drift_that_another_plan_has_seen(terraform, plan):
    disk = _confirmed(terraform, item("a") + item("b"))
    _resize(disk, "a", 9)
    terraform.write(REQUIRED + item("a").replace("1", "9") + item("b"))
    assert "No changes" in run(terraform, f"{plan} -refresh").out
    terraform.write(REQUIRED + item("a") + item("b"))
    assert "planned 1 of 2 blocks" in run(terraform, APPLY).err
    assert _sizes(disk) == {"a": 1, "b": 1}


@pytest.mark.costly
@pytest.mark.parametrize("folder", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_drift_in_an_encrypted_state_tells_the_server_no_key(terraform):
    install_providers(terraform, "local")
    terraform.write(f"""
terraform {{
  encryption {{ {ENCRYPTION % "state"} }}
}}
resource "local_file" "a" {{
  for_each = toset(["customer"])
  filename = "a.txt"
  content  = ""
}}
""")
    terraform("init")
    terraform.apply()
    (terraform.folder / "a.txt").unlink()
    sent = run(terraform, "plan -refresh", fault=PRINT_CALLS).err
    assert "forget_readings {'blocks': ['local_file.a']}" in sent


@pytest.mark.costly
def test_the_only_object_of_a_provider_can_be_restored(terraform):
    disk = _confirmed(terraform, item("a"))
    (disk / "a.json").unlink()
    assert "-accept-deletions" in run(terraform, APPLY, 1).err
    run(terraform, f"{APPLY} -accept-deletions")
    assert _sizes(disk) == {"a": 1}


@pytest.mark.costly
def test_a_read_only_plan_passes_its_drift_on(folder, newest_cluster):
    with newest_cluster.clone() as database, running_server(database, KL_AUTH="database") as server:
        guarded, terraform = Guarded(server), folder(server.backend())
        writer = guarded.token("state:read", "state:write")
        terraform.variables.update(TF_HTTP_USERNAME="kl", TF_HTTP_PASSWORD=writer)
        disk = _confirmed(terraform, item("a") + item("b"))
        _resize(disk, "a", 9)

        terraform.write(REQUIRED + item("a").replace("1", "9") + item("b"))
        terraform.variables["TF_HTTP_PASSWORD"] = guarded.token("state:read")
        assert "this token cannot write" in run(terraform, "plan -changed -refresh").err

        terraform.write(REQUIRED + item("a") + item("b"))
        terraform.variables["TF_HTTP_PASSWORD"] = writer
        run(terraform, APPLY)
    assert _sizes(disk) == {"a": 1, "b": 1}
