"""The counts of the web UI and of the shipped queries and policies, by the number of states."""

import json

import pytest

from pyengine.install import tree
from tests.bench.meter import use_repeatable_ids
from tests.bench.results import CONSTANT, LINEAR
from tests.support.estates import many_states, policy_estate
from tests.support.estates.measuring import fill_cache, settle
from tests.support.modules.terraform import Terraform
from tests.support.processes.forking import KL

pytestmark = pytest.mark.bench

_STATE = many_states.name(1)
# The path of each page, and the growth that it is allowed.
_PAGES = {
    "one state": (f"/ui/state?name={_STATE}", CONSTANT),
    "its resources": (f"/ui/find?state={_STATE}", CONSTANT),
    "its outputs": (f"/ui/outputs?state={_STATE}", CONSTANT),
    "search for an ID": (f"/ui/find?q={many_states.cloud_id(1, 'main')}", CONSTANT),
    "free-text search": ("/ui/find?q=vpc", LINEAR),
    "all states": ("/ui", LINEAR),
    "all outputs": ("/ui/outputs", LINEAR),
}


@pytest.fixture
def database(quiet_cluster):
    """An empty database whose states get the same IDs in every run."""
    with quiet_cluster.clone() as empty:
        use_repeatable_ids(empty)
        yield empty


def test_many_states(meter, tmp_path):
    server = meter.server
    kl = Terraform(tmp_path, (KL,), {"KL_STATE_URL": server.url})
    kl.write(json.dumps(policy_estate.plan()), "plan.json")
    for existing, size in ((0, 10), (10, 100)):
        for no in range(existing, size):
            server.backend(many_states.name(no)).post(policy_estate.document(no)).raise_for_status()
            fill_cache(server.superuser)  # it would take several states in random order
        settle(server.superuser)

        for name, (path, growth) in _PAGES.items():
            with meter.counting(f"web UI: {name}", size, sql_growth=growth):
                server.client.get(path).raise_for_status()
        with meter.counting("users of an object", size):
            server.call("object_users", state=_STATE, addresses=["aws_vpc.main"])
        for query in sorted(tree.directory().glob("queries/*.sql")):
            with meter.counting(f"query {query.stem}", size):
                server.client.post("/v1/query", json={"sql": query.read_text()}).raise_for_status()
        for policy in policy_estate.POLICIES:
            with meter.counting(f"policy {policy.stem}", size, growth=CONSTANT):
                done = kl.attempt("check", "-json", f"-policy={policy}", f"{_STATE}=plan.json")
            [verdict] = json.loads(done.out)["policies"]
            assert verdict["violation_count"] > 0, verdict
