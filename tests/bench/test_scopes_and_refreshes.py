"""The expansion of a scope and the commit of a refresh, in wall time beside the baseline."""

import json
from contextlib import ExitStack
from functools import partial
from statistics import median

import pytest

from tests.bench.baseline import MOST_SLOWDOWN, running_baseline
from tests.bench.table import Table
from tests.support import large
from tests.support.clusters import running_cluster
from tests.support.engine import ask, node
from tests.support.measuring import large_body, milliseconds, request, settle, sizes
from tests.support.service import running_server

pytestmark = pytest.mark.bench

_STATE = "large"
_ROUNDS = 11


@pytest.mark.parametrize("size", sizes(1_000, 10_000, larger=[100_000]))
def test_scopes_and_refreshes(size):
    # The state has no queues, so that both releases judge the same objects. Only this one looks
    # for the owner of each queue's policy.
    body = large_body(size).replace(b"aws_sqs_queue", b"aws_eip")
    blocks = json.loads(body)["resources"][large.FIRST_BLOCK :]
    nodes = [_node(block) for block in blocks]
    one_key = [{"kind": "resource_address", "value": large.address(0, 0)}]
    all_modules = [{"kind": "module_prefix", "value": "module.app"}]
    measures = {
        "scope of one key": partial(_expand, selectors=one_key, nodes=[]),
        "scope of one key, with all blocks": partial(_expand, selectors=one_key, nodes=nodes),
        "scope of all modules": partial(_expand, selectors=all_modules, nodes=nodes),
        "refresh without a change": partial(_refresh, changed=[]),
        "refresh that changes 100 objects": partial(_refresh, changed=blocks[:10]),
    }
    table = Table()
    with ExitStack() as stack:
        cluster = stack.enter_context(running_cluster())
        own, empty = map(stack.enter_context, (cluster.clone(), cluster.empty_database()))
        servers = [
            stack.enter_context(running_server(own)),
            stack.enter_context(running_baseline(empty)),
        ]
        for server in servers:
            request(server, "POST", _STATE, body)
            settle(server.superuser)
        for name, measure in measures.items():
            turns = [[measure(server) for server in servers] for _ in range(_ROUNDS)]
            table.note(f"{name}, ms", median(now for now, _ in turns))
            ratio = median(now / earlier for now, earlier in turns)
            table.ratio(f"{name} / baseline", ratio, MOST_SLOWDOWN)
    table.show()


def _node(block):
    address = f"module.app.{block['type']}.{block['name']}"
    return node(address, *block["instances"][0]["dependencies"])


def _expand(server, selectors, nodes):
    arguments = {"selectors": selectors, "client_context": {"config_nodes": nodes}}
    return milliseconds(partial(ask, server.backend(_STATE), "scope/expand", **arguments))


def _refresh(server, changed):
    """Find a new value in each object of some blocks. Return the milliseconds of the commit."""
    run_id = server.call("begin_refresh", state=_STATE)["run_id"]
    objects = [found for block in changed for found in block["instances"]]
    for found in objects:
        found["attributes"]["size"] += 1

    def commit():
        (result,) = server.call(
            "commit_refresh",
            state=_STATE,
            run_id=run_id,
            resources=changed,
            gone=[],
            upgraded=[],
            checked=len(objects),
        )
        assert len(result["changes"]) == len(objects)

    return milliseconds(commit)
