"""Run the commands of the guide and the reference for policies, on an embedded database."""

import json

import pytest

from tests.support.project.reader import reading
from tests.support.states.documents import instance, resource, state
from tests.support.states.policies import change, plan


@pytest.mark.costly
def test_policies(tmp_path):
    with reading(tmp_path, KL_DATA_DIR=f"{tmp_path}/data") as reader:
        reader.run("cd")
        reader.run("kld serve")
        for name, queue in (("shop", "jobs"), ("billing", "invoices")):
            block = resource(queue, instance({"name": queue}), type="aws_sqs_queue")
            reader.write("state.json", json.dumps(state(1, block)))
            reader.run(f"kl state push state.json -state {name}", must_succeed=True)
        added = change("aws_sqs_queue.new", "create", None, "jobs")
        reader.write("plan.json", plan(added).decode())
        reader.read("docs/plan-and-apply/policies.md")
        reader.read("docs/reference/policy-views.md")
