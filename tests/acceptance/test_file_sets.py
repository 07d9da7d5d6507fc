"""The names and the content that `fileset()` finds are inputs like any file."""

import json

import pytest

from pyengine.client.configuration.values.file_sets import FileSet
from tests.support.modules.scoped_plans import (
    effects,
    full_plan,
    is_native,
    run,
    saved_plan,
    with_receipts,
    write_version,
)
from tests.support.teams.branches import APPLY, SKIP, STOP, Team

pytestmark = pytest.mark.slow

# No constant string names the directory, so only the listing can show an edit.
USERS = """
locals {
  kind  = "users"
  users = { for name in fileset(local.kind, "*") : name => file("${local.kind}/${name}") }
}
R "user" {
  for_each = local.users
  input    = each.value
}
"""
ENTRIES = "-- users/a --\nold-a\n-- users/b --\nold-b\n"


@pytest.mark.variant
def test_only_the_edited_entries_are_read(terraform):
    entries = "".join(f"-- users/u{number} --\nmember\n" for number in range(20))
    write_version(terraform, USERS + entries, 1)
    terraform.apply()
    run(terraform, "plan -changed -refresh")
    terraform.write("admin", "users/u1")
    (terraform.folder / "users/u2").rename(terraform.folder / "users/renamed")

    done = run(terraform, "plan -changed -out=kl.plan")
    assert is_native(done.err)
    assert done.out.count("Refreshing state") == 2
    assert effects(saved_plan(terraform, "kl.plan")) == effects(full_plan(terraform))


@pytest.mark.costly
def test_a_file_that_the_plan_adds_is_planned(terraform):
    writer = """data "external" "writer" {
      program = ["sh", "-c", "{{=>test -e users/c || echo new >users/c; }}echo {}"]
    }"""
    # Beside `external`, a computed directory would need the fallback.
    users = USERS.replace("fileset(local.kind", 'fileset("users"')
    with_receipts(terraform, writer + users + ENTRIES)
    done = run(terraform, "plan -changed")
    assert is_native(done.err)
    assert 'terraform_data.user["c"] will be created' in done.out


@pytest.mark.costly
def test_an_uncommitted_entry_of_a_colleague_is_not_reverted(folder, backend):
    team = Team(folder, backend, USERS + ENTRIES)
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.edit("users/c", "", "alice-c")
    alice.kl(APPLY)
    bob.commit("users/b", "old-b", "bob-b")
    assert STOP in bob.kl(APPLY, 1)
    bob.kl(SKIP)
    assert team.has("alice-c")
    assert team.has("bob-b")


@pytest.mark.opentofu
def test_a_listing_has_the_files_that_terraform_finds(terraform):
    names = ["a.yml", "b.yaml", ".hidden.yml", "ä b.yml", "sub/a.yml", "sub/deep/c.yml"]
    names += ["node_modules/a.yml", ".git/a.yml", "directory.yml/x", "../shared/s.yml"]
    for name in names:
        terraform.write("", f"data/{name}")
    (terraform.folder / "data/linked").symlink_to("../shared")
    (terraform.folder / "data/link.yml").symlink_to("a.yml")
    exact = ["*", "*.yml", "?.yml", "*.{yml,yaml}", "*/*", "**", "**/*.yml", "sub/**", "a.yml"]
    exact += ["**/deep/*", "/sub/*", "./sub//*", "../shared/*", "linked/../*", "missing/*", ""]
    wider = ["[^a]*", "[a-b].*", "**.yml", "s**/*", "a*.yml*", "*/**", "a.yml/**", "sub/", "*/"]
    directories = ["data", "./data/", "data/linked/..", str(terraform.folder / "data")]
    calls = [(directory, pattern) for directory in directories for pattern in exact + wider]
    expressions = ", ".join(f'fileset("{directory}", "{pattern}")' for directory, pattern in calls)
    terraform.write(f'output "found" {{ value = [{expressions}] }}')
    terraform.apply()

    results = json.loads(terraform("output", "-json", "found"))
    for (directory, pattern), theirs in zip(calls, results, strict=True):
        ours = FileSet(terraform.folder, directory, pattern).search().names
        assert set(ours) >= set(theirs), (directory, pattern)
        if pattern in exact:
            assert ours == theirs, (directory, pattern)


@pytest.mark.costly
def test_only_the_listed_templates_can_cause_the_fallback(folder, backend):
    text = """
R "user" {
  for_each = fileset(path.module, "users/*.yml")
  input    = templatefile("${path.module}/${each.key}", {})
}
-- users/ann.yml --
old
-- other/init.tftpl --
${abspath(".")}
"""
    main = Team(folder, backend, text).main
    main.edit("users/ann.yml", "old", "new")
    assert is_native(main.kl("plan -changed"))
    main.edit("users/ann.yml", "new", '${abspath(".")}')
    assert "computes paths" in main.kl("plan -changed")
