"""-changed skips a block only while it has a reason to believe that nothing is to be done."""

import json

import pytest

from tests.support.disk import REQUIRED, install_disk, item, use_account
from tests.support.scoped_plans import is_native, run, with_receipts

APPLY = "apply -changed -auto-approve"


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


@pytest.mark.slow
def test_a_replacement_ends_the_proof_of_its_dependents(terraform):
    child = item("child", "depends_on = [disk_item.parent]")
    disk = _confirmed(terraform, item("parent") + child + item("idle"))
    run(terraform, f"{APPLY} -replace=disk_item.parent")
    (disk / "child.json").unlink()  # as the service does with the parent's destruction
    done = run(terraform, APPLY)
    assert "disk_item.idle" not in done.out
    assert _sizes(disk).keys() == {"parent", "child", "idle"}


@pytest.mark.opentofu
@pytest.mark.parametrize("flag", ["", pytest.param("-refresh=false", marks=pytest.mark.variant)])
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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(
    "plan", ["plan", pytest.param("plan -target=disk_item.a", marks=pytest.mark.costly)]
)
def test_a_reverted_edit_undoes_the_drift_that_another_plan_has_seen(terraform, plan):
    disk = _confirmed(terraform, item("a") + item("b"))
    _resize(disk, "a", 9)
    terraform.write(REQUIRED + item("a").replace("1", "9") + item("b"))
    assert "No changes" in run(terraform, f"{plan} -refresh").out
    terraform.write(REQUIRED + item("a") + item("b"))
    assert "planned 1 of 2 blocks" in run(terraform, APPLY).err
    assert _sizes(disk) == {"a": 1, "b": 1}
