"""The CPU time of a repeated import, and of an unchanged mirror."""

import os
import subprocess

import psutil
import pytest

from tests.figures.table import SizeTable
from tests.support.clouds.buckets import use_cloud
from tests.support.clouds.static_bucket import static_bucket
from tests.support.estates.measuring import process_of, settle, sizes
from tests.support.processes.client import start
from tests.support.processes.costs import cpu_seconds, postmaster
from tests.support.servers.service import serving
from tests.support.states.documents import encoded, instance, resource, state

pytestmark = pytest.mark.bench

RESOURCES = [resource(f"r{n}", instance({"id": "x" * 5000})) for n in range(10)]


def test_repeated_import(server, monkeypatch):
    table = SizeTable("states in S3")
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


def test_unchanged_mirror(server, monkeypatch):
    servers = {"kld": process_of(server), "PostgreSQL": postmaster(server.superuser)}
    table = SizeTable("states in S3")
    for size in sizes(200):
        objects = {f"{number}.tfstate": [encoded(state())] for number in range(size)}
        words = "mirror", f"s3://same{size}", f"-prefix=same{size}"
        with static_bucket(objects) as (endpoint, requests):
            use_cloud(monkeypatch, endpoint)
            _cpu_seconds_of(words, server.url, servers)
            settle(server.superuser)
            requests.clear()
            seconds = _cpu_seconds_of(words, server.url, servers)
            table.add(size, {"requests": len(requests), "CPU s": sum(seconds.values())})
    table.show()


def _cpu_seconds_of(words, url, servers):
    """Run kl, and return the CPU time that it and each server took."""
    before = _cpu_seconds(servers)
    with start(*words, env={"KL_STATE_URL": url}, stdout=subprocess.DEVNULL) as process:
        assert process.wait() == 0
    return {name: seconds - before[name] for name, seconds in _cpu_seconds(servers).items()}


def _cpu_seconds(servers):
    ended = os.times()
    seconds = {name: cpu_seconds(process) for name, process in servers.items()}
    return {"kl": ended.children_user + ended.children_system} | seconds
