"""Deleting your own block needs no flag. A block that the checkout has never had stays."""

import pytest

from tests.support.teams.branches import APPLY, SKIP, Team, shell

pytestmark = pytest.mark.slow

REFUSAL = "without a block"
EXTRA = 'R "extra" { input = "extra" }'
MODULE = """
R "kept" {}
-- site/main.tf --
R "page" { input = "page" }
"""


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, MODULE)


@pytest.mark.variant
def test_a_merged_block_is_deleted_and_an_open_one_stays(team):
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.edit("extra.tf", "", EXTRA)
    ann.commit("extra.tf", "", 'module "site" { source = "./site" }')
    ann.kl(APPLY)
    assert "add -allow-removed" in bob.kl(f"{APPLY} -allow-reverts", 1)

    team.merge(ann, squash=True)
    bob.shell("git pull -q --ff-only origin main; git rm -q extra.tf; commit tidy")
    assert "2 destroyed" in bob.kl(APPLY)
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_a_saved_plan_deletes_beside_a_colleagues_new_block(team):
    team.main.commit("extra.tf", "", EXTRA)
    team.main.kl(APPLY)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("new.tf", "", 'R "new" {}')
    ann.kl(APPLY)
    bob.shell("git rm -q extra.tf; commit tidy")
    bob.kl("plan -changed -skip-reverts -out=plan.log")
    assert "1 destroyed" in bob.kl("apply plan.log")
    team.merge(ann)
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
def test_a_block_that_a_colleague_has_edited_is_not_deleted(team):
    team.main.commit("extra.tf", "", EXTRA)
    team.main.kl(APPLY)
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("extra.tf", '= "extra"', '= "anns"')
    ann.kl(APPLY)
    bob.shell("git rm -q extra.tf; commit tidy")
    bob.kl(APPLY, 1)
    bob.kl(SKIP, 1)
    assert team.has("anns")

    team.merge(ann)
    bob.shell("git fetch -q; git reset -q --hard origin/main; git rm -q extra.tf; commit tidy")
    bob.kl(APPLY)
    team.merge(bob)
    assert "No changes" in team.main.terraform("plan")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("before", "is_plain", "after"),
    [
        ("git checkout -qb other; commit extra", True, "git checkout -q main"),
        ("git checkout -qb other; commit extra", False, "git checkout -q main"),
        ("", False, "git stash -qu"),
        ("echo extra.tf >.git/info/exclude", False, "rm extra.tf"),
    ],
    ids=["plain Terraform", "own other branch", "stashed draft", "ignored file"],
)
def test_a_block_that_no_commit_here_has_had_stays(team, before, is_plain, after):
    ann = team.main
    ann.edit("extra.tf", "", EXTRA)
    ann.shell(before)
    if is_plain:
        ann.terraform.apply()
    else:
        ann.kl(APPLY)
    ann.shell(after)
    assert REFUSAL in ann.kl(APPLY, 1)
    assert team.has("extra")

    ann.kl(f"{APPLY} -allow-removed")
    assert "No changes" in ann.terraform("plan")


@pytest.mark.costly
def test_a_block_of_a_newer_download_of_a_module_stays(team, tmp_path_factory):
    library = tmp_path_factory.mktemp("library")
    shell(library, "git init -q; touch main.tf; commit empty")
    team.main.commit("call.tf", "", f'module "unpinned" {{ source = "git::file://{library}" }}')
    team.main.commit("call.tf", "", 'module "site" { source = "./site" }')
    bob = team.clone("bob")
    shell(library, "echo 'resource terraform_data extra {}' >main.tf; commit extra")
    team.main.kl(APPLY)
    assert REFUSAL in bob.kl(APPLY, 1)

    bob.terraform("init", "-upgrade")
    bob.commit("site/main.tf", 'R "page" { input = "page" }', "")
    assert "1 destroyed" in bob.kl(APPLY)
    team.assert_applied(bob)


@pytest.mark.costly
def test_a_copied_backend_address_destroys_nothing(team):
    team.main.commit("extra.tf", "", EXTRA)
    team.main.kl(APPLY)
    team.main.shell("mkdir copy; cp backend.tf main.tf copy; commit copy")
    assert REFUSAL in team.main.kl(f"-chdir=copy {APPLY}", 1)
    assert "No changes" in team.main.terraform("plan")
