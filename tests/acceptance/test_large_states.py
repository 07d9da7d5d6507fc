"""A large state goes in by `terraform state push` and comes out equal."""

import json
import os

import pytest

from tests.support.estates.large import document
from tests.support.modules.terraform import Terraform
from tests.support.servers.service import Backend, running_server
from tests.support.states.equality import objects


@pytest.fixture
def backend(newest_cluster):
    """The shared server would go on indexing the state for minutes, beside later tests."""
    with newest_cluster.clone() as database, running_server(database) as server:
        yield server.backend()


@pytest.mark.parametrize(
    "instances",
    [
        pytest.param(1_000, marks=[pytest.mark.opentofu, pytest.mark.slow]),
        pytest.param(int(os.environ.get("KL_TEST_OBJECTS", "100000")), marks=pytest.mark.costly),
    ],
)
def test_push_change_and_pull(backend: Backend, terraform: Terraform, instances: int) -> None:
    state = document(instances)
    state["resources"] = state["resources"][2:]  # Terraform would drop their empty dependencies
    terraform.write(json.dumps(state), "pushed.json")
    terraform("state", "push", "pushed.json")
    state["serial"] += 1
    state["resources"][-1]["instances"][0]["attributes"]["size"] = 1
    assert backend.post(state, force="true").status_code == 200
    written = objects(json.dumps(state))
    assert objects(terraform("state", "pull")) == written
    assert backend.rows(
        "select h.create_version_no, h.delete_version_no, count(*) from kl.resource_history as h"
        " where h.state_name = %(name)s group by 1, 2 order by 1, 2"
    ) == [(1, 2, 1), (1, None, len(written) - 1), (2, None, 1)]
