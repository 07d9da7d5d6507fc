"""A planned update of a parent never undoes a colleague's change of its children.

The providers and services are real, and the services are the oracle.
"""

import json
import shlex
import sys

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.teams.branches import APPLY, PAUSE, SKIP, STOP, Team
from tests.support.teams.parents import Company, prompting

pytestmark = pytest.mark.slow

SAVE = "plan -changed -out=plan.log"
GRANT = "shop-pg_write_all_data"
REVOKE = (
    "import sys, psycopg;"
    ' psycopg.connect(sys.argv[1], autocommit=True).execute("revoke pg_read_all_data from shop")'
)
CAN_READ = "select pg_has_role('shop', 'pg_read_all_data', 'member')"


@pytest.fixture
def roles(folder, backend, postgresql):
    return Company(folder, backend, postgresql=postgresql)


@pytest.mark.variant
def test_a_saved_plan_does_not_restore_revoked_access(roles):
    ann = roles.engineer("ann", "roles", "shop", 20)
    ann.kl(SAVE)
    roles.engineer("bob", "grants", GRANT, False).kl(APPLY)

    printed = ann.kl("apply plan.log", 1)
    assert not roles.live()["grants"][GRANT]
    assert f'has changed postgresql_grant_role.all["{GRANT}"]' in printed
    assert 'the planned update of postgresql_role.all["shop"] could undo that' in printed


@pytest.mark.costly
@pytest.mark.parametrize("line", [APPLY, "apply -auto-approve"])
def test_a_saved_plan_does_not_undo_a_script_that_repeats_a_name(roles, postgresql, line):
    postgresql.api.execute("grant pg_read_all_data to shop")
    ann, bob = roles.engineer("ann", "roles", "shop", 20), roles.team.clone("bob")
    ann.kl(SAVE)
    script = f"{sys.executable} -c '{REVOKE}' '{postgresql.api.info.dsn}'"
    provisioner = f'provisioner "local-exec" {{ command = {json.dumps(script)} }}'
    bob.commit("script.tf", "", f'R "revoke" {{\n{provisioner}\n}}')
    bob.terraform.variables["PGPASSWORD"] = postgresql.api.info.password
    bob.kl(line)

    printed = ann.kl("apply plan.log", 1)
    assert "has run a provisioner or an action of terraform_data" in printed
    ann.kl(SKIP)
    assert not postgresql.api.execute(CAN_READ).fetchone()[0]
    roles.team.assert_applied(ann, bob)


@pytest.mark.costly
def test_the_script_of_an_independent_type_leaves_a_saved_plan_valid(roles):
    ann, bob = roles.engineer("ann", "roles", "shop", 20), roles.team.clone("bob")
    ann.kl(SAVE)
    bob.edit(".kl.toml", "", 'independent_types = ["terraform_data"]')
    bob.commit("script.tf", "", 'R "notify" {\n provisioner "local-exec" { command = "true" }\n}')
    bob.kl(APPLY)
    ann.kl("apply plan.log")
    roles.team.assert_applied(ann, bob)


@pytest.mark.costly
@pytest.mark.opentofu
def test_only_a_child_of_the_updated_key_makes_a_plan_stale(roles):
    # Otherwise Bob's plain Terraform would store the grants in both roles, too.
    roles.team.main.terraform("apply", "-refresh-only", "-auto-approve")
    ann = roles.engineer("ann", "roles", "shop", 20)
    ann.kl(SAVE)
    carol = roles.engineer("carol", "roles", "wiki", 30)
    carol.kl(SAVE)
    roles.engineer("bob", "grants", "wiki-pg_monitor", False).terraform.apply()

    ann.kl("apply plan.log")
    assert "could undo that" in carol.kl("apply -lock=false plan.log", 1)
    live = roles.live()
    assert live["roles"] == {"shop": 20, "wiki": 10}
    assert not live["grants"]["wiki-pg_monitor"]


@pytest.mark.costly
def test_an_apply_with_a_prompt_does_not_plan_again(roles):
    with prompting(roles.engineer("ann", "roles", "shop", 20), "apply -changed") as approve:
        roles.engineer("bob", "grants", GRANT, False).kl(APPLY)
        code, printed = approve()
    assert code == 1
    assert "planning again" not in printed
    assert not roles.live()["grants"][GRANT]


def racing(engineer, colleague, line):
    """Run kl, and let a colleague apply between its first plan and the apply of that plan."""
    (real,) = engineer.terraform.program
    script = engineer.folder.parent / real.rpartition("/")[2]
    other = kl(colleague.terraform)
    variables = [f"{name}={value}" for name, value in other.environment().items()]
    command = shlex.join(["env", "-i", *variables, *other.program, *APPLY.split()])
    script.write_text(f"""#!/bin/sh
if [ $1 = apply ] && [ ! -e raced.log ]; then
    (cd {colleague.folder} && {command}) >raced.log 2>&1 || exit
fi
exec {real} "$@"
""")
    script.chmod(0o755)
    client = kl(engineer.terraform)
    client.variables["KL_IAC_BIN"] = str(script)
    return client.attempt(*line.split())


@pytest.mark.costly
def test_an_unattended_apply_plans_once_more(roles):
    ann = roles.engineer("ann", "roles", "shop", 20)
    done = racing(ann, roles.engineer("bob", "grants", GRANT, False), f"{SKIP} -json")
    assert done.exit_code == 0, done.err
    assert done.err.count("after the plan; planning again") == 1
    live = roles.live()
    assert live["roles"]["shop"] == 20
    assert not live["grants"][GRANT]

    events = [json.loads(line) for line in done.out.splitlines()]
    assert [event["type"] for event in events].count("version") == 1
    assert "error" not in {event["@level"] for event in events}


@pytest.mark.costly
@pytest.mark.parametrize("style", ["", "-recursive"])
def test_the_second_plan_has_all_guards(roles, style):
    ann = roles.engineer("ann", "roles", "shop", 20)
    done = racing(ann, roles.engineer("bob", "grants", GRANT, False), f"{APPLY} {style}")
    assert done.exit_code == 1
    _, _, second_plan = (done.out + done.err).partition("after the plan; planning again")
    assert STOP in second_plan
    assert not roles.live()["grants"][GRANT]


@pytest.mark.costly
def test_another_cause_beside_a_child_ends_the_apply(roles):
    bob = roles.engineer("bob", "grants", GRANT, False)
    roles.commit(bob, "roles", "shop", 30)
    done = racing(roles.engineer("ann", "roles", "shop", 20), bob, f"{APPLY} -json")
    assert done.exit_code == 1
    assert "planning again" not in done.err
    assert done.out.count('"@message":"Error: Saved plan is stale"') == 1
    assert roles.live()["roles"]["shop"] == 30


@pytest.mark.costly
def test_a_child_counts_after_its_parent_was_renamed(roles):
    main = roles.team.main
    main.edit("main.tf", '"postgresql_role" "all"', '"postgresql_role" "apps"')
    main.edit("main.tf", "postgresql_role.all", "postgresql_role.apps")
    main.commit("main.tf", "", "moved {\nfrom = postgresql_role.all\nto = postgresql_role.apps\n}")
    main.terraform.apply(None, "-target=postgresql_role.all", "-target=postgresql_role.apps")
    assert roles.team.has('"postgresql_role.all"'), "the grants keep their old dependency"

    ann = roles.engineer("ann", "roles", "shop", 20)
    ann.kl(SAVE)
    roles.engineer("bob", "grants", GRANT, False).kl(APPLY)
    assert "could undo that" in ann.kl("apply plan.log", 1)


@pytest.mark.costly
def test_there_is_no_second_plan_without_a_refresh(roles):
    roles.team.main.terraform("apply", "-refresh-only", "-auto-approve")
    ann = roles.engineer("ann", "roles", "shop", 20)
    done = racing(ann, roles.engineer("bob", "grants", GRANT, False), f"{SKIP} -refresh=false")
    assert done.exit_code == 1
    assert "could undo that" in done.err
    assert not roles.live()["grants"][GRANT]


SEATS = f"""
R "group" {{
  for_each = {{ red = "old-red", blue = "old-blue", green = "old-green" }}
  input    = each.value
}}
R "seat" {{
  for_each         = {{ eve = "red", joe = "red" }}
  triggers_replace = T.group[each.value].id
  {PAUSE}
}}
"""


@pytest.mark.costly
def test_a_child_that_changes_its_parent_locks_both(folder, backend):
    team = Team(folder, backend, SEATS)
    ann, bob, carol = (team.clone(actor) for actor in ("ann", "bob", "carol"))
    ann.commit("main.tf", 'eve = "red"', 'eve = "blue"')
    for engineer, group in ((bob, "red"), (carol, "green")):
        engineer.commit("main.tf", f"old-{group}", f"new-{group}")
        engineer.kl(SAVE)
    with ann.applying():
        carol.kl("apply plan.log")
        assert 'holds terraform_data.group["red"] (read)' in bob.kl("apply plan.log", 1)
