"""-target selects the objects of a destroy, and works before the first apply."""

import pytest

from tests.support.modules.scoped_plans import run, write_version

pytestmark = pytest.mark.variant

MACHINES = """
R "vm" { for_each = toset(["web", "db", "mail"]) }
R "other" {}
"""
WEB, DB = """-target='T.vm["web"]'""", """-target='T.vm["db"]'"""


def stored(terraform):
    return terraform("state", "list").replace("terraform_data.", "").split()


@pytest.fixture
def machines(terraform):
    write_version(terraform, MACHINES, 1)
    terraform.apply()
    return terraform


@pytest.mark.opentofu
def test_destroy_takes_every_target_and_names_an_idle_one(machines):
    done = run(machines, f"apply -destroy {WEB} {DB} -target=T.typo -auto-approve")
    assert stored(machines) == ["other", 'vm["mail"]']
    assert "-target=terraform_data.typo matches no object" in done.err
    assert done.err.count("matches no object") == 1


def test_a_saved_destroy_keeps_its_target(machines):
    run(machines, f"plan -destroy {WEB} -out=saved")
    run(machines, "apply saved")
    assert stored(machines) == ["other", 'vm["db"]', 'vm["mail"]']


def test_the_prompt_does_not_announce_the_destruction_of_everything(machines):
    assert "perform these actions?" in run(machines, f"apply -destroy {WEB}", 1).out


def test_destroy_refuses_any_other_scope(machines):
    for flags in ("-changed", "-recursive", "-with-dependents", "-skip-reverts"):
        run(machines, f"apply -destroy {WEB} -auto-approve {flags}", 2)
    for flags in (f"{WEB} -f main.tf", "-changed"):
        refusal = run(machines, f"apply -destroy -auto-approve {flags}", 1).err
        assert "run: kl apply -destroy -target=ADDRESS" in refusal
    assert len(stored(machines)) == 4


def test_another_backend_gets_the_target_of_a_destroy(folder):
    terraform = folder()
    write_version(terraform, MACHINES, 1)
    terraform("init")
    terraform.apply()
    run(terraform, f"apply -destroy {WEB} -auto-approve")
    assert stored(terraform) == ["other", 'vm["db"]', 'vm["mail"]']


def test_a_target_in_a_keyed_module_can_be_the_first_apply(terraform):
    call = 'module "m" {\nsource = "./m"\nfor_each = toset(["x", "y"])\n}\n'
    write_version(terraform, f'{call}-- m/main.tf --\nR "a" {{}}\nR "b" {{}}', 1)
    run(terraform, """apply -auto-approve -target='module.m["x"].T.a'""")
    assert stored(terraform) == ['module.m["x"].a']
