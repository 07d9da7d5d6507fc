"""Time and memory of kl migrate by the number of states, and the cost of a repeated import."""

import os
import subprocess
import time
from contextlib import suppress

import httpx
import psutil
import pytest

from tests.bench.table import SizeTable
from tests.support.buckets import use_cloud
from tests.support.client import start
from tests.support.costs import cpu_seconds, postmaster
from tests.support.documents import encoded, instance, resource, state
from tests.support.measuring import settle, sizes
from tests.support.service import serving
from tests.support.static_bucket import static_bucket

pytestmark = pytest.mark.bench

RESOURCES = [resource(f"r{n}", instance({"id": "x" * 5000})) for n in range(10)]
DOCUMENT = encoded(state(1, *RESOURCES))


def test_migrate(server, tmp_path):
    table = SizeTable("states")
    for size in sizes(200, larger=[2_000]):
        (tmp_path / f"from{size}").mkdir()
        for number in range(size):
            (tmp_path / f"from{size}/{number}.tfstate").write_bytes(DOCUMENT)
        for way in ("from", "to"):
            words = "migrate", way, f"{tmp_path}/{way}{size}", f"-prefix={size}"
            begun = time.perf_counter()
            peak = _peak_memory_of(words, server.url)
            table.add(size, {f"{way}: ms per state": (time.perf_counter() - begun) * 1000 / size})
            table.add(size, {f"{way}: peak MiB": peak / 2**20})
    table.show()


def test_repeated_import(server, monkeypatch):
    table = SizeTable("states in S3", {"repeated / first": 0.1})
    with serving(KL_DATABASE_URL=server.database.conninfo()) as (kld, url):
        servers = {"kld": psutil.Process(kld.pid), "PostgreSQL": postmaster(server.superuser)}
        for size in sizes(1_000):
            objects = {f"{number}.tfstate": [_reader_of_the_first(size)] for number in range(size)}
            with static_bucket(objects) as (endpoint, downloads):
                use_cloud(monkeypatch, endpoint)
                words = "migrate", "from", f"s3://mirror{size}", f"-prefix=mirror{size}"
                first = _cpu_seconds_of(words, url, servers)
                settle(server.superuser)
                downloads.clear()
                repeated = _cpu_seconds_of(words, url, servers)
                assert not any(downloads)
            for run, seconds in (("first", first), ("repeated", repeated)):
                table.add(size, {f"{run}: {name}, CPU s": seconds[name] for name in seconds})
            table.add(size, {"repeated / first": sum(repeated.values()) / sum(first.values())})
    table.show()


def _reader_of_the_first(size):
    """Return a state with a data source, because every import reports the readers."""
    config = {"value": {"bucket": f"mirror{size}", "key": "0.tfstate"}}
    values = instance({"backend": "s3", "config": config})
    reader = resource("first", values, mode="data", type="terraform_remote_state")
    return encoded(state(1, reader, *RESOURCES))


@pytest.fixture
def measured(server):
    """The URL of a kld, and the processes whose CPU time counts."""
    with serving(KL_DATABASE_URL=server.database.conninfo()) as (kld, url):
        yield url, {"kld": psutil.Process(kld.pid), "PostgreSQL": postmaster(server.superuser)}


def test_mirror_of_an_old_bucket(server, measured, monkeypatch):
    url, servers = measured
    costs = ("requests", "CPU s", "peak MiB")
    table = SizeTable("states in S3", {f"old / new: {cost}": 1.5 for cost in costs})
    for size in sizes(20, 200):
        objects = {f"{number}.tfstate": [encoded(state())] for number in range(size)}
        words = "mirror", f"s3://old{size}", f"-prefix=old{size}"
        runs = {}
        for run, past_locks in (("first", 0), ("new", 0), ("old", 3 * 365)):
            with static_bucket(objects, past_locks) as (endpoint, requests):
                use_cloud(monkeypatch, endpoint)
                settle(server.superuser)
                before = sum(_cpu_seconds(servers).values())
                peak = _peak_memory_of(words, url) / 2**20
                runs[run] = len(requests), sum(_cpu_seconds(servers).values()) - before, peak
        for cost, new, old in zip(costs, runs["new"], runs["old"], strict=True):
            table.add(size, {f"new: {cost}": new, f"old / new: {cost}": old / new})
    table.show()


def test_mirror_of_a_history(server, measured, monkeypatch):
    """Compare each further version with a bare POST of it, without a lock."""
    url, servers = measured
    table = SizeTable("objects of 1 kB", {"mirror / upload": 2})
    for size in sizes(50, 500):
        stable = [resource(f"r{n}", instance({"id": "x" * 1000})) for n in range(size - 1)]
        history = [
            encoded(state(n, *stable, resource("a", instance({"id": str(n)})))) for n in range(101)
        ]
        spent = []
        for length in (1, len(history)):
            name = f"history{size}-{length}"
            with static_bucket({"app.tfstate": history[:length]}) as (endpoint, _):
                use_cloud(monkeypatch, endpoint)
                before = sum(_cpu_seconds(servers).values())
                _peak_memory_of(("mirror", f"s3://{name}", f"-prefix={name}"), url)
                settle(server.superuser)
                spent.append(sum(_cpu_seconds(servers).values()) - before)
        with httpx.Client(timeout=60) as client:
            address = f"{url}/v1/states/uploaded{size}"
            client.post(address, content=history[0]).raise_for_status()
            settle(server.superuser)
            before = sum(_cpu_seconds(servers).values()) + time.thread_time()
            for document in history[1:]:
                client.post(address, content=document).raise_for_status()
            settle(server.superuser)
            uploads = sum(_cpu_seconds(servers).values()) + time.thread_time() - before
        table.add(size, {"upload, CPU ms": 1000 * uploads / len(history[1:])})
        table.add(size, {"mirror / upload": (spent[1] - spent[0]) / uploads})
    table.show()


def _cpu_seconds_of(words, url, servers):
    """Run kl, and return the CPU time that it and each server took."""
    before = _cpu_seconds(servers)
    _peak_memory_of(words, url)
    return {name: seconds - before[name] for name, seconds in _cpu_seconds(servers).items()}


def _cpu_seconds(servers):
    ended = os.times()
    seconds = {name: cpu_seconds(process) for name, process in servers.items()}
    return {"kl": ended.children_user + ended.children_system} | seconds


def _peak_memory_of(words, url):
    """Run kl. Its memory is sampled, because a child inherits pytest's ru_maxrss."""
    quiet = dict.fromkeys(("stdout", "stderr"), subprocess.DEVNULL)
    with start(*words, env={"KL_STATE_URL": url}, **quiet) as process:
        peak = 0
        while process.poll() is None:
            with suppress(psutil.Error, subprocess.TimeoutExpired):
                peak = max(peak, psutil.Process(process.pid).memory_info().rss)
                process.wait(0.05)
    assert process.returncode == 0
    return peak
