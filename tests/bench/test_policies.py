"""The shipped policies on a plan of 100 changes. KL_BENCH_STATES=200,10000 sets other sizes."""

import json
from collections import defaultdict
from functools import partial
from itertools import pairwise
from statistics import median

import pytest

from pyengine.install import tree
from tests.bench.table import SizeTable
from tests.support import many_states
from tests.support.clusters import running_cluster
from tests.support.forking import KL
from tests.support.measuring import Clock, settle, sizes
from tests.support.service import running_server
from tests.support.terraform import Terraform

pytestmark = pytest.mark.bench

SIZES = sizes(200, larger=[2000], setting="KL_BENCH_STATES")
POLICIES = sorted((tree.directory() / "policies").glob("*.sql"))
_FILTER = """select state_name, address from resources where attributes @> '{"ami": "ami-3"}'"""
_PLANNED_TYPES = (
    "aws_vpc",
    "aws_sqs_queue",
    "aws_iam_role",
    "aws_security_group",
    "aws_db_instance",
)
_ROUNDS = 9
# Both runs of this policy read all objects, to infer their accounts.
_MOST_FILTERS = {"taken_names": 3.9}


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


def arguments(no, name):
    """Return what the policies read of an object. Every twentieth state has violations."""
    is_compliant = no % 20 != 0
    rule = {"protocol": "tcp", "from_port": 22, "to_port": 22, "ipv6_cidr_blocks": []}
    return {
        "name": name,  # each state has its own account, and they all use the same names
        "cidr_block": f"10.{no // 64}.{no % 64 * 4}.0/{22 + no % 3}",
        "ingress": [rule | {"cidr_blocks": ["10.0.0.0/8" if is_compliant else "0.0.0.0/0"]}],
        "tags_all": {"environment": "prod"} | ({"owner": "team"} if is_compliant else {}),
    }


def document(no):
    state = many_states.first_version(no)
    for resource in state["resources"]:
        if resource["mode"] == "managed":
            for instance in resource["instances"]:
                instance["attributes"] |= arguments(no, resource["name"])
    return state


def plan():
    """Return a plan that destroys 20 databases, and creates 80 other objects."""
    changes = []
    for no in range(100):
        kind, values = _PLANNED_TYPES[no // 20], arguments(no, f"r{no % 20}")
        if kind == "aws_db_instance":
            change = {"actions": ["delete"], "before": values, "after": None}
        else:
            unknown = {"id": True, "arn": True}
            change = {
                "actions": ["create"],
                "before": None,
                "after": values,
                "after_unknown": unknown,
            }
        changes.append(
            {
                "address": f"{kind}.p{no}",
                "mode": "managed",
                "type": kind,
                "name": f"p{no}",
                "provider_name": "registry.terraform.io/hashicorp/aws",
                "change": change | {"before_sensitive": {}, "after_sensitive": {}},
            }
        )
    header = {"format_version": "1.2", "terraform_version": "1.11.4", "planned_values": {}}
    return header | {"resource_changes": changes}


def show(times):
    names, smallest = [path.stem for path in POLICIES], min(times)
    absolute = SizeTable("policies, ms")
    to_filter = SizeTable("policy / filter", dict.fromkeys(names, 3) | _MOST_FILTERS)
    growth = SizeTable("growth / growth of the states", dict.fromkeys(names, 1))
    for size, taken in times.items():
        absolute.add(size, taken)
        for name in names:
            to_filter.add(size, {name: taken[name] / taken["filter"]})
            growth.add(size, {name: taken[name] / times[smallest][name] * smallest / size})
    for table in (absolute, to_filter, growth):
        table.show()
