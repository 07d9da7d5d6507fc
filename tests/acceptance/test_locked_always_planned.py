"""Beside a running apply, an always planned block is left out only if it is unedited."""

import pytest

from tests.support.branches import APPLY, PAUSE, SKIP, Team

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
        assert LOCKED in bob.kl(SKIP, 1)


def test_a_probe_shows_that_a_block_without_a_cached_result_is_unedited(folder, backend):
    team = team_with(folder, backend, 'join("", [for name in ["database.txt"] : file(name)])')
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
