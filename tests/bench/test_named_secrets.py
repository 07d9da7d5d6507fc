"""What the rule on names costs: beside the baseline, and for ten times the text."""

import gzip
import json
from collections import defaultdict
from contextlib import ExitStack

import psutil
import pytest

from pyengine.install import _catalog
from tests.bench.baseline import MOST_SLOWDOWN, running_baseline, upgraded_copy
from tests.bench.table import Table
from tests.support.documents import instance, resource, state
from tests.support.measuring import sizes
from tests.support.old_states import block, filled
from tests.support.writing import put

pytestmark = pytest.mark.bench

_TYPES = (
    *("aws_instance", "aws_security_group", "aws_subnet", "aws_iam_role", "aws_s3_bucket"),
    *("aws_route", "aws_lb", "aws_kms_key", "aws_lambda_function", "aws_ecs_task_definition"),
)
# Texts whose only secret comes last, after harmless names that the judge must look at.
_TEXTS = {
    "a script": lambda lines: 'export TOKEN="$TOKEN"\necho done\n' * lines + "DB_PASS=hunter2",
    "YAML": lambda lines: "- name: a\n  password: ''\n  key: b\n" * lines + "token: hunter2",
    "JSON": lambda lines: json.dumps(
        [{"name": "TOKEN", "value": "$TOKEN"}] * lines + [{"token": "hunter2"}]
    ),
    "base64": lambda lines: "a2V5c2Vjkeyc2VjcmV0passdG9rZW4" * lines + " token=hunter2",
}


def fill_seconds(conn):
    conn.execute("select kl.reset_cache('s'); set max_parallel_workers_per_gather = 0")
    backend = psutil.Process(conn.info.backend_pid)
    start = sum(backend.cpu_times()[:2])
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass
    return sum(backend.cpu_times()[:2]) - start


def estate(size):
    """Return AWS objects with every attribute set. Each function and each task has a secret."""
    catalog = json.loads(gzip.decompress(_catalog.path().read_bytes()))
    shapes = {each["type"]: each["shapes"][0] for each in catalog if each["mode"] == "managed"}
    variables = {f"SETTING_{no}": "on" for no in range(8)} | {"JWT_SECRET": "made-up-1234"}
    pairs = [{"name": name, "value": value} for name, value in variables.items()]
    secrets = {
        "aws_lambda_function": {"environment": [{"variables": variables}]},
        "aws_ecs_task_definition": {"container_definitions": json.dumps([{"environment": pairs}])},
    }
    return [
        block(kind, filled(shapes[kind], f"value {no}") | secrets.get(kind, {}), f"r{no}")
        for no, kind in enumerate(_TYPES * (size // len(_TYPES)))
    ]


@pytest.mark.parametrize("size", sizes(500, larger=[5_000]))
def test_filling_the_cache(newest_cluster, size):
    seconds = defaultdict(float)
    with ExitStack() as stack:
        old = stack.enter_context(newest_cluster.empty_database())
        with running_baseline(old) as server:
            server.backend("s").post(state(1, *estate(size))).raise_for_status()
        new = stack.enter_context(upgraded_copy(old))
        connections = [stack.enter_context(each.connect("postgres")) for each in (old, new)]
        for conn in connections:
            fill_seconds(conn)  # warms the session up
        for conn in connections * 3:
            seconds[conn] += fill_seconds(conn)
    table = Table()
    before, after = seconds.values()
    table.ratio(f"filling the cache, {size:,} objects / baseline", after / before, MOST_SLOWDOWN)
    table.show()


def test_ten_times_the_text(newest_cluster):
    table = Table()
    for name, text in _TEXTS.items():
        seconds = []
        for lines in (1_000, 10_000):
            with newest_cluster.clone() as database, database.connect("postgres") as conn:
                put(database, "s", state(1, resource("a", instance({"text": text(lines)}))))
                seconds.append(sum(fill_seconds(conn) for _ in range(3)) / 3)
                query = "select from kl.resources where attributes::text ~ 'hunter2'"
                assert conn.execute(query).rowcount == 0
        table.note(f"{name}, 300 kB, CPU seconds", seconds[1])
        table.ratio(f"{name}, 300 kB / 30 kB", seconds[1] / seconds[0], 12)
    table.show()
