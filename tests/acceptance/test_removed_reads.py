"""What a removed instance formerly read counts only for the keys that existed at its plan."""

import pytest

from tests.support.teams.branches import APPLY, Team

pytestmark = pytest.mark.slow

APPLY_SAVED = "apply plan.log"
PEOPLE = """
locals { people = { for name in fileset("people", "*") : name => file("people/${name}") } }
R "member" {
  for_each = fileset("members", "*")
  input    = try(%s[each.key].id, "invited")
}
-- people/leaver --
1
-- people/stayer --
1
-- members/leaver --
1
-- members/stayer --
1
-- person.tf --
"""
IN_BLOCK = PEOPLE % "T.person" + 'R "person" {\nfor_each = local.people\ninput = each.value\n}'
IN_MODULE = (
    PEOPLE % "module.person"
    + """
module "person" {
  source   = "./person"
  for_each = local.people
  name     = each.value
}
-- person/main.tf --
variable "name" {}
R "person" { input = var.name }
output "id" { value = T.person.id }
"""
)
OFFBOARD, ONBOARD = "rm people/leaver members/leaver", "echo 1 | tee people/joiner members/joiner"


def save_before(team, own_edit, other_edit):
    """Return an engineer who has saved a plan, after which a colleague has applied."""
    ann, bob = team.clone("ann"), team.clone("bob")
    ann.shell(f"{own_edit}; commit edit")
    ann.kl("plan -changed -out=plan.log")
    bob.shell(f"{other_edit}; commit edit")
    bob.kl(APPLY)
    return ann


@pytest.mark.opentofu
@pytest.mark.parametrize(
    "text", [IN_BLOCK, pytest.param(IN_MODULE, marks=pytest.mark.costly)], ids=["block", "module"]
)
def test_a_new_key_leaves_a_removal_valid(folder, backend, text):
    team = Team(folder, backend, text)
    assert "2 destroyed" in save_before(team, OFFBOARD, ONBOARD).kl(APPLY_SAVED)
    assert team.has("joiner")
    assert not team.has("leaver")


@pytest.mark.costly
@pytest.mark.parametrize("text", [IN_BLOCK, IN_MODULE], ids=["block", "module"])
@pytest.mark.parametrize(
    ("own_edit", "other_edit", "cause"),
    [
        (OFFBOARD, "echo 2 >people/stayer", '["stayer"]'),
        ("mv members/leaver members/joiner", "echo 1 >people/joiner", '["joiner"]'),
    ],
    ids=["existing key", "absent key"],
)
def test_a_key_that_the_plan_may_read_makes_it_stale(
    folder, backend, text, own_edit, other_edit, cause
):
    ann = save_before(Team(folder, backend, text), own_edit, other_edit)
    assert f"person{cause}" in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
def test_a_whole_reader_beside_the_removal_counts_later_keys(folder, backend):
    total = '\nR "total" { input = [length(T.person), 1] }'
    team = Team(folder, backend, IN_BLOCK + total)
    ann = save_before(team, "rm members/leaver; sed -i s/1]/2]/ person.tf", "echo 1 >people/joiner")
    assert 'terraform_data.person["joiner"]' in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
def test_a_later_reader_of_the_removed_instance_makes_the_plan_stale(folder, backend):
    reader = """echo 'resource "terraform_data" "badge" {
      input = terraform_data.member["leaver"].id
    }' >badge.tf"""
    ann = save_before(Team(folder, backend, IN_BLOCK), OFFBOARD, f"{ONBOARD}; {reader}")
    assert "new dependents: terraform_data.badge" in ann.kl(APPLY_SAVED, 1)


@pytest.mark.costly
def test_a_later_key_may_need_the_removed_instance(folder, backend):
    groups = '\nR "group" { for_each = toset([for person in T.person : trimspace(person.input)]) }'
    text = IN_BLOCK.replace("people/leaver --\n1", "people/leaver --\n2") + groups
    ann = save_before(Team(folder, backend, text), OFFBOARD, "echo 2 >people/joiner")
    assert 'terraform_data.person["joiner"]' in ann.kl(APPLY_SAVED, 1)


GRANTS = """
locals { pairs = setproduct(fileset("admins", "*"), fileset("repos", "*")) }
R "repo" { for_each = fileset("repos", "*") }
R "grant" {
  for_each = { for pair in local.pairs : join("/", pair) => pair }
  input    = T.repo[each.value[1]].id
}
""" + "".join(f"-- {name} --\n1\n" for name in ("admins/eve", "admins/joe", "repos/a", "repos/b"))


@pytest.mark.costly
def test_a_removal_for_every_key_is_stale_after_a_new_key(folder, backend):
    ann = save_before(Team(folder, backend, GRANTS), "rm admins/eve", "echo 1 >repos/new")
    assert 'terraform_data.repo["new"]' in ann.kl(APPLY_SAVED, 1)
