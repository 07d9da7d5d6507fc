"""An old checkout neither destroys an object without a commit, nor reveals an output."""

import re

import pytest

from tests.support.teams.branches import APPLY, SKIP, STOP, Team

pytestmark = pytest.mark.slow

SHOP = """
R "db" { input = "old-db" }
output "dsn" {
  value = "treetop@${T.db.output}"
}
-- web.tf --
R "web" { input = "old-web" }
"""


@pytest.fixture
def team(folder, backend):
    return Team(folder, backend, SHOP)


@pytest.mark.costly
def test_a_plan_that_cannot_spare_an_import_stops(team):
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("logs.tf", "", 'R "logs" {}')
    ann.terraform("import", "terraform_data.logs", "production")
    bob.shell("rm web.tf; commit removal")
    bob.terraform.variables["KL_PROTOCOL"] = "http"
    printed = bob.kl(f"{SKIP} -allow-removed", 1)
    assert "only a scoped plan can leave out the destruction of terraform_data.logs;" in printed
    assert team.has("production")
    bob.follow(printed, "logs")
    bob.kl(f"{SKIP} -allow-removed")
    assert not team.has("old-web")


@pytest.mark.costly
def test_old_objects_without_any_plan_stay_removable(team):
    main = team.main
    main.commit("net.tf", "", 'R "net" {}\nR "vm" {\ncount = 2\ninput = T.net.id\n}')
    main.commit("dns.tf", "", 'R "dns" {}')
    main.terraform.apply()
    main.shell("rm net.tf; commit earlier; rm dns.tf; commit last")
    printed = main.kl(f"{SKIP} -allow-removed")
    assert not team.has('"dns"')  # the base has it
    assert team.has('"vm"')
    for line in re.findall(r"only if you mean .* run: kl (.*)", printed):
        main.kl(f"{line} -auto-approve")
    assert "No changes" in main.terraform("plan")


@pytest.mark.opentofu
def test_an_output_stays_sensitive_although_its_resource_changes(team):
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.commit("main.tf", "  value", "  sensitive = true\n  value")
    ann.kl(APPLY)
    bob.commit("main.tf", "old-db", "new-db")
    printed = bob.kl(APPLY, 1)
    assert STOP in printed
    assert "treetop" not in printed

    bob.kl("plan -changed -out=plan.log")
    bob.edit("main.tf", "  value", "  sensitive = true\n  value")
    assert STOP in bob.kl("apply plan.log", 1)
