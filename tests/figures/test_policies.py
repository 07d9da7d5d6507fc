"""The shipped policies on a plan of 100 changes. KL_BENCH_STATES=200,10000 sets other sizes."""

import json
from collections import defaultdict
from functools import partial
from itertools import pairwise
from statistics import median

import pytest

from tests.figures.table import SizeTable
from tests.support.estates import many_states
from tests.support.estates.measuring import Clock, settle, sizes
from tests.support.estates.policy_estate import POLICIES, document, plan
from tests.support.modules.terraform import Terraform
from tests.support.processes.forking import KL
from tests.support.servers.clusters import running_cluster
from tests.support.servers.service import running_server

pytestmark = pytest.mark.bench

SIZES = sizes(200, larger=[2000], setting="KL_BENCH_STATES")
_FILTER = """select state_name, address from resources where attributes @> '{"ami": "ami-3"}'"""
_ROUNDS = 9


def test_policies(tmp_path):
    times = {}
    (tmp_path / "plan.json").write_text(json.dumps(plan()))
    with (
        running_cluster(durable=True) as cluster,
        cluster.clone() as database,
        running_server(database) as server,
    ):
        kl = Terraform(tmp_path, (KL,), {"KL_STATE_URL": server.url})
        for before, size in pairwise([0, *SIZES]):
            for no in range(before, size):
                server.backend(many_states.name(no)).post(document(no)).raise_for_status()
            settle(server.superuser)
            times[size] = measure(server, kl)
    show(times)


def measure(server, kl):
    """Return the milliseconds of the filter, and of both runs of each policy."""
    clock, seconds = Clock(), defaultdict(list)
    flags = [f"-policy={path}" for path in POLICIES]
    for _ in range(_ROUNDS):
        # As for a policy, the session is new. /v1/query would add the search for incomplete states.
        with server.database.connect("kl_query") as conn:
            clock.time("filter", partial(conn.execute, _FILTER))
        done = kl.attempt("check", "-json", *flags, f"{many_states.name(1)}=plan.json")
        assert done.exit_code == 3, done
        for policy in json.loads(done.out)["policies"]:
            assert policy["violation_count"] > 0, policy
            seconds[policy["name"]].append(policy["seconds"])
    medians = {name: median(taken) for name, taken in seconds.items()}
    medians["filter"] = clock.medians["filter"]
    return {name: 1000 * taken for name, taken in medians.items()}


def show(times):
    names, smallest = [path.stem for path in POLICIES], min(times)
    absolute = SizeTable("policies, ms")
    to_filter = SizeTable("policy / filter")
    growth = SizeTable("growth / growth of the states")
    for size, taken in times.items():
        absolute.add(size, taken)
        for name in names:
            to_filter.add(size, {name: taken[name] / taken["filter"]})
            growth.add(size, {name: taken[name] / times[smallest][name] * smallest / size})
    for table in (absolute, to_filter, growth):
        table.show()
