"""Keys with characters that Terraform and the server's Python may print differently."""

import pytest

from tests.support.modules.scoped_plans import applied, is_native, run
from tests.support.teams.branches import APPLY, SKIP, Team

pytestmark = pytest.mark.slow

# From Unicode 15 and 16. Python 3.11 knows neither, 3.14 both, and Terraform 1.15 the first.
KEYS = "\U0001fa77", "\U0001fae9"
BLOCK = """
R "a" {
  for_each = jsondecode(file("keys.json"))
  input    = each.value
}
R "b" { input = "old" }
"""


def test_a_targeted_change_is_stored(folder, backend):
    terraform = folder(backend)
    entries = ", ".join(f'"{key}": {{{{1=>2}}}}' for key in KEYS)
    applied(terraform, f"{BLOCK}-- keys.json --\n{{ {entries} }}\n")
    for key in KEYS:
        assert is_native(run(terraform, f"apply -auto-approve '-target=T.a[\"{key}\"]'").err)
    assert "No changes" in terraform("plan")


@pytest.mark.costly
def test_a_revert_is_found_and_can_be_skipped(folder, backend):
    team = Team(folder, backend, f'{BLOCK}-- keys.json --\n{{"first": 1}}\n')
    alice, bob = team.clone("alice"), team.clone("bob")
    alice.commit("keys.json", "1}", f'1, "{KEYS[0]}": "of-alice", "{KEYS[1]}": "of-alice"}}')
    alice.kl(APPLY)
    bob.commit("keys.json", "1}", '"of-bob"}')

    assert "alice" in bob.kl(APPLY, code=1)
    bob.kl(SKIP)
    assert team.has("of-bob")
    assert all(map(team.has, KEYS))
