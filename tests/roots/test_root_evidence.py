"""-recursive -changed skips a root only while it has evidence that the root is unchanged."""

import shutil

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, item, use_account

pytestmark = pytest.mark.costly


def test_a_reader_gets_back_what_an_upstream_replacement_has_taken(repository):
    disk = install_disk(repository.terraform)
    drop = f'provisioner "local-exec" {{\nwhen = destroy\ncommand = "rm {disk}/schema.json"\n}}'
    trigger = 'R "release" { input = "old" }\n'
    replaced = item("db", f"lifecycle {{ replace_triggered_by = [T.release] }}\n{drop}")
    output = 'output "size" { value = disk_item.db.size }'
    repository.root("db", REQUIRED + trigger + replaced + output)
    repository.root("app", f"{REQUIRED}READ(db)\n{item('schema').replace('1', 'O.db.size')}")
    repository.write(".kl.toml", 'assume_unchanged = ["disk_item"]')
    repository.apply()
    repository.plan("-refresh")
    assert repository.listed("-changed -refresh")["app"]["action"] == "skip"

    repository.edit("db/main.tf", "old", "new")
    assert repository.apply().results == {"db": "applied", "app": "applied"}
    assert (disk / "schema.json").exists()


@pytest.mark.parametrize(
    "upstream",
    [
        'R "job" { triggers_replace = "old" }\noutput "size" { value = T.job.id == "" ? 2 : 1 }',
        REQUIRED
        + 'provider "disk" {}\nresource "disk_item" "job" {\ncount = length("old") == 3 ? 1 : 0\n'
        + 'name = "job"\nsize = 1\n}\noutput "job" { value = disk_item.job[*].size }\n'
        + 'output "size" { value = 1 }',
    ],
    ids=["an object without an account", "an object behind another output"],
)
def test_an_unrelated_destruction_does_not_excuse_the_wrong_account(repository, upstream):
    own = install_disk(repository.terraform)
    repository.root("db", upstream)
    repository.root("app", f"{REQUIRED}READ(db)\n{item('schema').replace('1', 'O.db.size')}")
    repository.apply()

    # Only the reader's objects are missing there.
    other = use_account(repository.terraform, "other")
    for path in own.glob("job.json"):
        shutil.copy(path, other)
    repository.edit("db/main.tf", "old", "newer")
    done = repository.kl("apply -recursive -auto-approve", 1)
    assert done.results == {"db": "applied", "app": "stopped"}
    assert not (other / "schema.json").exists()


def test_a_root_of_an_unexamined_provider_is_not_skipped(repository):
    install_disk(repository.terraform, assumes_unchanged=False)
    repository.root("app", REQUIRED + item("a"))
    repository.settle()
    assert repository.listed("-changed")["app"]["action"] == "plan"
