"""The fixtures of `make bench`, and the verdict that follows each benchmark."""

import os

import pytest

from tests.bench import record_file
from tests.bench.meter import running_meter
from tests.bench.results import Results
from tests.bench.server_setup import WITHOUT_BACKGROUND_WORK
from tests.support.estates.measuring import fill_database
from tests.support.servers.clusters import NEWEST, running_cluster
from tests.support.servers.service import running_server


def pytest_configure(config):
    """Refuse to run benchmarks on a PostgreSQL whose counts would differ from the record."""
    runs_benchmarks = config.option.markexpr == "bench" and not config.option.collectonly
    if runs_benchmarks and NEWEST != record_file.POSTGRESQL:
        pytest.exit(
            f"the record is from PostgreSQL {record_file.POSTGRESQL}, but the tests would use"
            f" {NEWEST}; run: .venv/bin/python -m tests.support.processes.prerequisites --newest",
            returncode=pytest.ExitCode.USAGE_ERROR,
        )


@pytest.hookimpl(wrapper=True, trylast=True)  # inside the capture of the benchmark's output
def pytest_runtest_call(item):
    """Judge or record the results of a benchmark that has run to its end."""
    yield
    results = item.funcargs.get("results")
    if results is None:
        return
    results.show()
    if results.exceeded_limits:
        pytest.fail("\n".join(results.exceeded_limits), pytrace=False)
    if os.environ.get("KL_BENCH_RECORD"):
        record_file.write(item.name, results.new_record(record_file.read(item.name)))
    if differences := results.differences_from(record_file.read(item.name)):
        advice = "If that is intended, run make bench-record, and give the reason in the commit."
        pytest.fail("\n".join([*differences, advice]), pytrace=False)


@pytest.fixture
def results(request):
    assert request.node.name.isidentifier(), "use a loop instead of parameters"
    return Results()


@pytest.fixture(scope="session")
def quiet_cluster():
    """A cluster in which only the sessions of clients do work."""
    with running_cluster() as cluster:
        cluster.execute(
            "alter system set autovacuum = off",
            "alter system set max_parallel_workers_per_gather = 0",
            "select pg_reload_conf()",
        )
        yield cluster


@pytest.fixture(scope="session")
def filled_database(quiet_cluster):
    with quiet_cluster.clone() as database:
        with running_server(database, prelude=WITHOUT_BACKGROUND_WORK) as server:
            fill_database(server)
        yield database


@pytest.fixture
def database(filled_database):
    """A copy for one benchmark, so that no result depends on those that ran before."""
    with filled_database.cluster.clone(filled_database) as copy:
        yield copy


@pytest.fixture
def server(database):
    """A server for timings. It leaves the query cache to the benchmark."""
    with running_server(database, prelude=WITHOUT_BACKGROUND_WORK) as running:
        yield running


@pytest.fixture
def meter(database, results, tmp_path):
    with running_meter(database, results, tmp_path.resolve()) as running:
        yield running
