"""-recursive -changed skips a root only while it has evidence that the root is unchanged."""

import pytest

from tests.support.disk import REQUIRED, install_disk, item

pytestmark = pytest.mark.costly


def test_a_reader_gets_back_what_an_upstream_replacement_has_taken(repository):
    disk = install_disk(repository.terraform)
    drop = f'provisioner "local-exec" {{\nwhen = destroy\ncommand = "rm {disk}/schema.json"\n}}'
    repository.root(
        "db", f'R "db" {{\ntriggers_replace = "old"\n{drop}\n}}\noutput "size" {{ value = 1 }}'
    )
    repository.root("app", f"{REQUIRED}READ(db)\n{item('schema').replace('1', 'O.db.size')}")
    repository.write(".kl.toml", 'assume_unchanged = ["disk_item"]')
    repository.apply()
    repository.plan("-refresh")
    assert repository.listed("-changed -refresh")["app"]["action"] == "skip"

    repository.edit("db/main.tf", "old", "new")
    assert repository.apply().results == {"db": "applied", "app": "applied"}
    assert (disk / "schema.json").exists()


def test_a_root_of_an_unexamined_provider_is_not_skipped(repository):
    install_disk(repository.terraform, assumes_unchanged=False)
    repository.root("app", REQUIRED + item("a"))
    repository.settle()
    assert repository.listed("-changed")["app"]["action"] == "plan"
