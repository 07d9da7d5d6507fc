"""The upgrade from format 1: time against the original uploads, and memory against history."""

import subprocess
import sys
import time

import httpx
import pytest

from tests.bench.table import Table
from tests.support.clusters import running_cluster
from tests.support.measuring import IS_LARGE, large_body
from tests.support.releases import FORMAT_1, Checkout

pytestmark = pytest.mark.bench

HISTORIES = [(1000, 10), (1000, 100), (10_000, 10)] if IS_LARGE else [(1000, 10)]
# Unlike ru_maxrss, VmHWM does not include the memory of the parent process.
MIGRATE = """
import asyncio, re, sys
from pyengine import install
asyncio.run(install.migrate(sys.argv[1]))
print(re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1])
"""


def test_upgrade(tmp_path):
    release, table = Checkout(FORMAT_1, tmp_path), Table()
    with running_cluster(durable=True) as cluster:
        for objects, versions in HISTORIES:
            with cluster.empty_database() as database:
                conninfo, uploads = database.conninfo("postgres"), 0
                release.run("kld migrate", tmp_path, KL_DATABASE_URL=conninfo)
                with release.serving(database) as url, httpx.Client(timeout=600) as client:
                    for serial in range(1, versions + 1):
                        body = large_body(objects, serial)
                        response = client.post(f"{url}/v1/states/big", content=body)
                        uploads += response.raise_for_status().elapsed.total_seconds()
                start = time.perf_counter()
                kilobytes = subprocess.check_output([sys.executable, "-c", MIGRATE, conninfo])
                seconds = time.perf_counter() - start
            name = f"{versions} versions of {objects:,} objects"
            table.note(f"{name}: upgrade, s", seconds)
            table.note(f"{name}: upgrade / uploads", seconds / uploads)
            table.note(f"{name}: peak memory, MB", int(kilobytes) / 1000)
    table.show()
