"""The workflows plan and apply without Click, and reach their user only through a reporter."""

import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.states.policies import stored

pytestmark = pytest.mark.variant

HEADLESS = Path(__file__).parents[1] / "support/processes/headless.py"
HEADLESS = f"""
import os, runpy, sys
del os.environ["TF_INPUT"]
sys.modules.update(click=None, cli=None, rich=None)  # importing them now fails
runpy.run_path({str(HEADLESS)!r}, run_name="__main__")
"""
TEXT = """
variable "word" { description = "Any word" }
resource "terraform_data" "a" { input = var.word }
"""
FORBIDS_ALL = "select state_name, address, 'forbidden' as message from planned_changes"
REFUSAL = "the plan has not passed the policy none. To proceed anyway, add -ignore-policy none"


@pytest.fixture
def workflow(folder, backend, tmp_path):
    """Run a workflow, and return what its reporter has received. `printed` has everything else."""
    terraform = folder()
    terraform.write(
        f'terraform {{\n  backend "http" {{ address = "{backend.address}" }}\n}}', "backend.tf"
    )
    terraform.write(TEXT)
    terraform("init")

    def run(name, answer="yes"):
        result = tmp_path / "received.json"
        done = replace(kl(terraform), program=(sys.executable, "-c", HEADLESS)).attempt(
            name, answer, str(result)
        )
        assert done.exit_code == 0, done.err
        return json.loads(result.read_text()) | {"printed": done.out + done.err}

    return run


def inputs(backend):
    return backend.rows(
        "select attributes #>> '{input,value}' from kl.resources where state_name = %(name)s"
    )


@pytest.mark.costly
def test_a_plan_and_an_apply_use_only_the_reporter(workflow, backend):
    planned = workflow("plan")
    assert planned["status"] == 2
    assert planned["notices"][0] == "running a scoped plan"
    assert "terraform_data.a will be created" in planned["output"]
    assert planned["printed"] == ""

    applied = workflow("apply")
    assert applied["status"] == 0
    assert applied["questions"] == [["word", "Any word", False], "apply"]
    assert "kl:" not in applied["printed"]  # Terraform's own apply inherits the streams
    assert inputs(backend) == [("answered",)]


def test_a_mandatory_policy_stops_the_workflow(workflow, service, backend):
    with stored(service, "none", FORBIDS_ALL):
        stopped = workflow("apply")
    assert stopped["status"] == 1
    assert stopped["notices"][-2:] == [REFUSAL, "nothing was applied"]
    assert "apply" not in stopped["questions"]
    assert inputs(backend) == []


@pytest.mark.costly
def test_the_processes_of_many_roots_reach_the_same_reporter(workflow, service, backend):
    with stored(service, "none", FORBIDS_ALL):
        stopped = workflow("apply-recursive")
    assert stopped["roots"] == [[".", "stopped", REFUSAL]]
    assert f"kl: {REFUSAL}" in stopped["output"]

    assert workflow("apply-recursive", "no")["roots"][0][:2] == [".", "not run"]
    assert inputs(backend) == []

    applied = workflow("apply-recursive")
    assert applied["questions"] == ["apply"]
    assert "Apply complete!" in applied["output"]
    assert applied["printed"] == ""
    assert inputs(backend) == [("given",)]
