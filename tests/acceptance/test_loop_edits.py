"""A probe evaluates each `for_each` once, and still finds the changes of the full plan."""

import re

import pytest

from tests.support.modules.loops import LOW_LIMITS, PLAN, cache_entries, compare
from tests.support.modules.scoped_plans import run, write_version

pytestmark = pytest.mark.slow

# With this fault, kl prints each `for_each` of main.tf that Terraform gets in a probe.
PRINT_LOOPS = f"""{LOW_LIMITS}
import sys
from pyengine.client.planning.rounds import one_round
def plan(workplace, *arguments, real=one_round.Workplace.plan):
    if "-refresh=false" in workplace._flags:
        print((workplace._directory / "main.tf").read_text(), file=sys.stderr)
    real(workplace, *arguments)
one_round.Workplace.plan = plan
"""
TEAMS = """
R "source" { input = "x" }
R "user" {
  for_each = { # by name
    for name in split(",", trimspace(file("${path.module}/users.txt"))) : name => T.source.output
  }
  input = each.value
}
R "seat" { for_each = T.user }
module "team" { source = "./team" }
-- team/main.tf --
R "member" { for_each = toset(split(",", trimspace(file("${path.module}/../users.txt")))) }
-- users.txt --
a,b,c,d,e,f,g,{{removed=>added}}
"""


def _edit(terraform, text):
    write_version(terraform, text, 1)
    terraform.apply()
    cache_entries(terraform)
    write_version(terraform, text, 2)


@pytest.mark.opentofu
def test_a_probe_reads_each_loop_from_a_local_value(terraform):
    _edit(terraform, TEAMS)
    notices = compare(terraform, limits=PRINT_LOOPS)
    assert set(re.findall(r"\bfor_each = (local|\S+)", notices)) == {"local"}
    for block in ("terraform_data.seat", "team.terraform_data.member"):
        assert f"{block}: refreshed 2 of its instances" in notices


@pytest.mark.costly
def test_an_error_shows_the_original_text(terraform):
    _edit(terraform, TEAMS.replace("removed=>added", "removed=>a"))
    done = run(terraform, PLAN, 1, LOW_LIMITS)
    assert 'in resource "terraform_data" "user"' in done.out + done.err
