"""Beside a running apply, an always planned block is left out only if it is unedited."""

import pytest

from tests.support.teams.branches import APPLY, PAUSE, Team

pytestmark = pytest.mark.slow

LEFT_OUT = "another run is changing"
LOCKED = "Error acquiring the state lock"
RELEASES = f"""
resource "null_resource" "database" {{
  triggers = {{ values = VALUES }}
  {PAUSE}
}}
resource "null_resource" "api" {{
  triggers   = {{ password = T.password.output, tag = file("api.txt") }}
  depends_on = [null_resource.database]
}}
R "password" {{ input = "old-password" }}
R "dns" {{ input = "old-dns" }}
-- database.txt --
size-1
-- api.txt --
tag-1
-- .kl.toml --
always_plan = ["null_resource"]
"""


def team_with(folder, backend, values='file("database.txt")'):
    return Team(folder, backend, RELEASES.replace("VALUES", values), providers=["null"])


def test_a_block_that_reads_an_edited_value_is_not_left_out(folder, backend):
    team = team_with(folder, backend)
    bob = team.clone("bob")
    team.main.commit("database.txt", "size-1", "size-2")
    with team.main.applying():
        bob.commit("main.tf", "old-password", "new-password")
        assert LOCKED in bob.kl(APPLY, 1)
    assert not team.has("new-password")


@pytest.mark.costly
def test_a_rollback_is_not_left_out(folder, backend):
    team = team_with(folder, backend)
    team.main.commit("api.txt", "tag-1", "tag-2")
    team.main.kl(APPLY)
    bob = team.clone("bob")
    team.main.commit("database.txt", "size-1", "size-2")
    with team.main.applying():
        bob.edit("main.tf", "old-dns", "new-dns")
        bob.commit("api.txt", "tag-2", "tag-1")
        assert LOCKED in bob.kl(APPLY, 1)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["api", "database"])
def test_a_named_replacement_is_not_left_out(folder, backend, name):
    team = team_with(folder, backend)
    bob = team.clone("bob")
    team.main.commit("database.txt", "size-1", "size-2")
    with team.main.applying():
        bob.commit("main.tf", "old-dns", "new-dns")
        assert LOCKED in bob.kl(f"{APPLY} -replace=null_resource.{name}", 1)


@pytest.mark.costly
@pytest.mark.parametrize("locked_type", ["null_resource", "terraform_data"])
def test_an_edit_behind_a_data_source_is_not_left_out(folder, backend, locked_type):
    argument = "triggers" if locked_type == "null_resource" else "triggers_replace"
    text = f"""
resource "{locked_type}" "database" {{
  {argument} = {{ size = "size-1" }}
  {PAUSE}
}}
data "null_data_source" "tag" {{ inputs = {{ text = file("api.txt") }} }}
resource "null_resource" "api" {{
  triggers   = {{ tag = data.null_data_source.tag.outputs.text }}
  depends_on = [{locked_type}.database]
}}
R "dns" {{ input = "old-dns" }}
-- api.txt --
tag-1
-- .kl.toml --
always_plan = ["null_resource"]
"""
    team = Team(folder, backend, text, providers=["null"])
    bob = team.clone("bob")
    team.main.commit("main.tf", "size-1", "size-2")
    with team.main.applying():
        bob.commit("main.tf", "old-dns", "new-dns")
        assert LEFT_OUT in bob.kl(APPLY)
        bob.edit("main.tf", "new-dns", "newer-dns")
        bob.commit("api.txt", "tag-1", "tag-2")
        assert LOCKED in bob.kl(APPLY, 1)


@pytest.mark.costly
def test_a_probe_shows_that_a_block_without_a_cached_result_is_unedited(folder, backend):
    team = team_with(folder, backend, 'file(trim("database.txt", " "))')
    team.main.commit("database.txt", "size-1", "size-2")
    team.main.kl(APPLY)
    bob = team.clone("bob")
    team.main.commit("database.txt", "size-2", "size-3")
    with team.main.applying():
        bob.commit("main.tf", "old-dns", "new-dns")
        assert LEFT_OUT in bob.kl(APPLY)
        bob.edit("main.tf", "new-dns", "newer-dns")
        bob.commit("database.txt", "size-2", "size-9")
        assert LOCKED in bob.kl(APPLY, 1)
    assert team.has("new-dns")
