"""Time and memory of kl migrate with a directory, by the number of states."""

import subprocess
import time
from contextlib import suppress

import psutil
import pytest

from tests.bench.table import SizeTable
from tests.support.client import start
from tests.support.documents import encoded, instance, resource, state
from tests.support.measuring import sizes

pytestmark = pytest.mark.bench

DOCUMENT = encoded(state(1, *(resource(f"r{n}", instance({"id": "x" * 5000})) for n in range(10))))


def test_migrate(server, tmp_path):
    table = SizeTable("states")
    for size in sizes(200, larger=[2_000]):
        (tmp_path / f"from{size}").mkdir()
        for number in range(size):
            (tmp_path / f"from{size}/{number}.tfstate").write_bytes(DOCUMENT)
        for way in ("from", "to"):
            words = "migrate", way, f"{tmp_path}/{way}{size}", f"-prefix={size}"
            quiet = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
            begun = time.perf_counter()
            with start(*words, env={"KL_STATE_URL": server.url}, **quiet) as process:
                peak = 0  # sampled, because a child inherits pytest's ru_maxrss
                while process.poll() is None:
                    with suppress(psutil.Error, subprocess.TimeoutExpired):
                        peak = max(peak, psutil.Process(process.pid).memory_info().rss)
                        process.wait(0.05)
            assert process.returncode == 0
            table.add(size, {f"{way}: ms per state": (time.perf_counter() - begun) * 1000 / size})
            table.add(size, {f"{way}: peak MiB": peak / 2**20})
    table.show()
