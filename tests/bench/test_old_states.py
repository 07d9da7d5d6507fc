"""What states of Terraform 1.5 cost, relative to the same states of a current release."""

import gzip
import json
from collections import defaultdict
from contextlib import ExitStack

import psutil
import pytest

from pyengine.install import _catalog
from tests.bench.table import Table
from tests.support.measuring import sizes
from tests.support.old_states import block, filled, old_state
from tests.support.writing import put

pytestmark = pytest.mark.bench

_TYPES = ("aws_instance", "aws_security_group", "aws_subnet", "aws_iam_role", "aws_s3_bucket")
_FILTER = "select count(*) from kl.resources where attributes #>> '{tags,team}' = 'value 7'"
_CATALOG = gzip.decompress(_catalog.path().read_bytes()).decode()


def cpu_seconds(conn):
    return sum(psutil.Process(conn.info.backend_pid).cpu_times()[:2])


def measure(conn, size):
    conn.execute("select kl.reset_cache('s'); set max_parallel_workers_per_gather = 0")
    start = cpu_seconds(conn)
    while conn.execute("select kl.fill_cache()").fetchone() != (0,):
        pass
    cached = cpu_seconds(conn)
    conn.execute("vacuum analyze kl_internal.resource_cache")
    vacuumed = cpu_seconds(conn)
    for _ in range(100_000 // size):
        assert conn.execute(_FILTER).fetchone() == (1,)
    return {"fill": cached - start, "filter": cpu_seconds(conn) - vacuumed}


@pytest.mark.parametrize("size", sizes(500, 5_000, larger=[50_000]))
def test_old_states(newest_cluster, size):
    managed = [each for each in json.loads(_CATALOG) if each["mode"] == "managed"]
    shapes = {each["type"]: each["shapes"][0] for each in managed}
    kinds = enumerate(_TYPES * (size // len(_TYPES)))
    blocks = [block(kind, filled(shapes[kind], f"value {no}"), f"r{no}") for no, kind in kinds]
    seconds = defaultdict(float)
    with ExitStack() as stack:
        connections = {}
        for version in ("1.5.7", "1.15.5"):
            database = stack.enter_context(newest_cluster.clone())
            put(database, "s", old_state(1, *blocks, version=version))
            connections[version] = stack.enter_context(database.connect("postgres"))
        for version, conn in list(connections.items()) * 2:
            for name, taken in measure(conn, size).items():
                seconds[name, version] += taken
    table = Table()
    table.note("fill, 1.15, CPU ms for each object", seconds["fill", "1.15.5"] * 1000 / size / 2)
    for name, most in (("filter", 1.3), ("fill", 2)):
        ratio = seconds[name, "1.5.7"] / seconds[name, "1.15.5"]
        table.ratio(f"{name}, {size:,} objects, 1.5 / 1.15, CPU", ratio, most)
    table.show()


def test_installing_the_catalog(newest_cluster):
    with newest_cluster.clone() as database, database.connect("postgres") as conn:
        conn.execute("truncate kl_internal.type_shapes")
        start = cpu_seconds(conn)
        conn.execute("select kl_internal.add_shapes(%s, false)", (_CATALOG,))
        table = Table()
        table.note("installing the catalog, CPU seconds", cpu_seconds(conn) - start)
    table.show()
