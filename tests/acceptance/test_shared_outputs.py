"""A colleague applies between a scoped plan and its apply, and both affect one output."""

import pytest

from tests.support.modules.scoped_plans import run
from tests.support.states.documents import encoded, lock_info, state

pytestmark = pytest.mark.slow

BOTH = 'output "both" { value = [terraform_data.a.output, terraform_data.b.output] }'
FAILING = """
    resource "terraform_data" "c" {
      input = terraform_data.a.output
      provisioner "local-exec" { command = "false" }
    }
"""


def configuration(a, b, value, more=""):
    return f"""
        resource "terraform_data" "a" {{ input = {a} }}
        resource "terraform_data" "b" {{ input = {b} }}
        output "o" {{
          value = {value}
          {more}
        }}
    """.replace("T.", "terraform_data.")


@pytest.fixture
def team(backend, folder):
    return folder(backend), folder(backend)


def output(backend):
    return backend.get().json()["outputs"]["o"]


@pytest.mark.costly
@pytest.mark.parametrize("scope", ["-target=T.{}", "-changed"])
def test_an_output_that_only_two_applies_together_change(backend, team, scope):
    ours, theirs = team
    both = "T.a.input && T.b.input", "sensitive = true"
    ours.apply(configuration("false", "false", *both))
    run(ours, "plan -changed")
    ours.write(configuration("true", "false", *both))
    theirs.write(configuration("false", "true", *both))
    for name, terraform in zip("ab", team, strict=True):
        run(terraform, f"plan {scope.format(name)} -out=saved")
    for terraform in team:
        run(terraform, "apply saved")
    assert output(backend) == {"value": True, "type": "bool", "sensitive": True}


@pytest.mark.parametrize(
    ("value", "notice"),
    [("T.a.id", "another apply changed it"), ("T.a.output", "sensitive only in the state")],
)
def test_an_older_plan_does_not_expose_an_output(backend, team, value, notice):
    ours, theirs = team
    ours.apply(configuration(0, 0, value))
    ours.write(configuration(1, 0, value))
    run(ours, "plan -target=T.a -out=saved")
    theirs.apply(configuration(0, 0, value, "sensitive = true"))
    assert notice in run(ours, "apply saved", 1).err
    assert output(backend)["sensitive"]
    run(ours, "apply -f main.tf -auto-approve")  # this plan shows the change
    assert "sensitive" not in output(backend)


@pytest.mark.costly
def test_an_output_keeps_the_newer_value_of_a_data_source(backend, team, tmp_path):
    ours, theirs = team
    remote = tmp_path / "remote.tfstate"
    value = "[T.a.output, data.terraform_remote_state.d.outputs.v]"
    data = f"""
        data "terraform_remote_state" "d" {{
          backend = "local"
          config  = {{ path = "{remote}" }}
        }}
    """
    remote.write_bytes(encoded(state(outputs={"v": {"value": "old", "type": "string"}})))
    theirs.apply(configuration(0, 0, value) + data)
    ours.write(configuration(1, 0, value) + data)
    run(ours, "plan -target=T.a -out=saved")
    remote.write_text(remote.read_text().replace("old", "new"))
    theirs.apply()
    run(ours, "apply saved")
    assert output(backend)["value"] == [1, "new"]


@pytest.mark.costly
def test_a_failed_apply_names_the_output_that_it_skipped(team):
    ours, theirs = team
    value = "[T.a.output, T.b.output]"
    ours.apply(configuration(0, 0, value))
    ours.write(configuration(1, 0, value) + FAILING)
    run(ours, "plan -target=T.a -target=T.c -out=saved")
    theirs.apply(configuration(0, 1, value))
    assert "not up to date: output.o (the apply failed" in run(ours, "apply saved", 1).err


@pytest.mark.costly
def test_an_output_that_cannot_be_computed_does_not_block_another(backend, team):
    def text(a, b):
        return f"""
            resource "terraform_data" "a" {{ count = {a} }}
            module "b" {{
              source = "./b"
              count  = {b}
            }}
            output "o" {{ value = length(terraform_data.a) }}
            output "all" {{ value = length(terraform_data.a) + length(module.b[*].id) }}
        """

    ours, theirs = team
    for terraform in team:
        module = 'resource "terraform_data" "b" {}\noutput "id" { value = terraform_data.b.id }'
        terraform.write(module, "b/main.tf")
        terraform.write(text(1, 1))
        terraform("init")
    ours.apply()
    ours.write(text(2, 1))
    run(ours, "plan -target=T.a -out=saved")
    theirs.apply(text(1, 2))
    notices = run(ours, "apply saved", 1).err
    assert "output.all (this checkout would also change module.b.terraform_data.b)" in notices
    assert output(backend)["value"] == 2


@pytest.mark.costly
@pytest.mark.parametrize(
    ("more", "shown"), [("", "0 -> 7"), ("sensitive = true", "(sensitive value)")]
)
@pytest.mark.opentofu
def test_the_change_of_an_output_after_the_apply_is_shown(terraform, more, shown):
    terraform.apply(configuration(0, 0, "T.a.output + T.b.output", more))
    terraform.write(configuration(7, 1, "T.a.output + T.b.output", more))
    notices = run(terraform, "apply -target=T.a -auto-approve -json").err
    assert "computed after the apply: output o" in notices
    assert notices.endswith(f"after the apply: output.o\nkl:   ~ o = {shown}\n")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("value", "edit"),
    [
        ("T.a.id", configuration(0, 1, "upper(T.a.id)")),
        ("T.a.id", configuration(0, 1, "null")),
        ("T.a.output", configuration(0, 1, "null")),
    ],
    ids=["edited", "removed", "removed while the plan changes it"],
)
def test_an_older_plan_keeps_a_colleagues_output_if_a_resource_changed_too(
    backend, team, value, edit
):
    ours, theirs = team
    ours.apply(configuration(0, 0, value) + BOTH)
    ours.write(configuration(1, 0, value) + BOTH)
    run(ours, "plan -target=T.a -out=saved")
    theirs.apply(edit + BOTH)
    wanted = backend.get().json()["outputs"].get("o")
    assert "output.o (another apply changed it" in run(ours, "apply saved", 1).err
    outputs = backend.get().json()["outputs"]
    assert (outputs.get("o"), outputs["both"]["value"]) == (wanted, [1, 1])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("T.a.input * T.b.input", 6),
        ("T.b.input == 3 ? T.a.input : null", 2),
        ("T.b.input > T.a.input + 1 ? null : T.a.input", 2),
    ],
)
def test_an_output_that_a_colleague_changed_through_a_resource_is_computed(
    backend, team, value, expected
):
    ours, theirs = team
    ours.apply(configuration(1, 0, value))
    ours.write(configuration(2, 0, value))
    run(ours, "plan -target=T.a -out=saved")
    theirs.apply(configuration(1, 3, value))
    assert "not up to date" not in run(ours, "apply saved").err
    assert output(backend)["value"] == expected


@pytest.mark.costly
@pytest.mark.parametrize("b", [0, 1], ids=["in the plan", "left out"])
def test_a_removed_sensitive_output_does_not_come_back(backend, team, b):
    ours, theirs = team
    value = '"hunter-${T.a.output}-${T.b.output}"'
    ours.apply(configuration(0, 0, value))
    ours.write(configuration(1, b, value))
    run(ours, "plan -target=T.a -out=saved")
    theirs.apply(configuration(0, 1, value, "sensitive = true"))
    theirs.apply(configuration(0, 1, "null"))
    notices = run(ours, "apply saved", 1).err
    assert "output.o (it is sensitive only in the state)" in notices
    assert "hunter" not in notices
    assert backend.get().json()["outputs"] == {}


@pytest.mark.costly
def test_a_failed_apply_names_the_output_that_its_plan_left_out(backend, terraform):
    value = "[T.a.output, T.b.output]"
    terraform.apply(configuration(0, 0, value))
    terraform.write(configuration(1, 1, value) + FAILING)
    planned = run(terraform, "plan -target=T.a -target=T.c -out=saved")
    assert "computed after the apply: output o" in planned.err
    assert backend.lock(lock_info("colleague")).is_success
    assert "not up to date" not in run(terraform, "apply saved", 1).err  # nothing has changed
    assert backend.unlock(lock_info("colleague")).is_success
    assert "not up to date: output.o (the apply failed" in run(terraform, "apply saved", 1).err
