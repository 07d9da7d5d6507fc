"""Fixtures that every test may use. SQL tests run on each PostgreSQL found on the machine."""

import gc
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import tests.support.processes.isolation  # noqa: F401 - it must run before the other helpers
from cli.terminal import Terminal
from pyengine.client.invocation import Invocation
from tests.support.processes import forking, rotation, shortcuts
from tests.support.processes.prerequisites import TERRAFORM
from tests.support.processes.skips import is_allowed, summary
from tests.support.project.releases import FULLY_TESTED
from tests.support.servers import catalogs
from tests.support.servers.clusters import (
    NEWEST,
    VERSIONS,
    Cluster,
    Connection,
    Database,
    shared_cluster,
)
from tests.support.servers.service import Backend, Server, running_server

pytest_plugins = ["tests.support.processes.time_limits"]

# Some tests load gRPC, later ones start programs from the same process: it would remark on each.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

# An installed Terraform comes before the one that `make setup` has downloaded.
os.environ["PATH"] += f"{os.pathsep}{TERRAFORM / 'bin'}"

# How long an example takes says how busy the machine is, and nothing of the example.
settings.register_profile(
    "unhurried", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("unhurried")

_VERSION_PARAMS = ("cluster", "bare_cluster", "version")
_OLDER_VERSIONS = tuple(version for version in VERSIONS if version != NEWEST)
# A worker takes whole files. These take minutes, so the run would wait for them if they came last.
_FIRST = ("test_scoped_company.py", "test_large_states.py", "test_openapi.py")
_EXCLUDED_AS_A_WHOLE = re.compile(
    r"^pytestmark = \[?\s*pytest\.mark\.(variant|slow|costly|bench|chaos)\b", re.MULTILINE
)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the files that have nothing for `make test`. Each worker would import them."""
    is_default_selection = config.option.markexpr in config.getini("addopts")
    if is_default_selection and collection_path.match("test_*.py"):
        source = collection_path.read_text(encoding="utf-8")
        if _EXCLUDED_AS_A_WHOLE.search(source) and "mark.quick" not in source:
            return True
    return None  # False would override --ignore


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Start with the longest files, and add the markers that follow from others."""
    items.sort(key=lambda item: item.path.name not in _FIRST)
    turn = rotation.current_turn()
    for item in items:
        _add_implied_markers(item)
        if item.get_closest_marker("costly") and rotation.turn_of(item, _release_of(item)) == turn:
            item.add_marker("turn")


def _add_implied_markers(item: pytest.Item) -> None:
    """Keep costly tests and repeats out of `make test`. The repeat of a long test is costly."""
    markers = {marker.name for marker in item.iter_markers()}
    is_on_older_postgresql = _uses_older_postgresql(item)
    is_repeat = "repeat" in markers or is_on_older_postgresql
    # Every CI run upgrades the first and the latest release on each PostgreSQL.
    if is_repeat and _is_long(item) and _release_of(item) not in FULLY_TESTED:
        item.add_marker("costly")
    if is_repeat or "costly" in markers:
        item.add_marker("slow")
    # Otherwise `make test` would run this repeat, and each worker would start a second cluster.
    if is_on_older_postgresql and "quick" in markers:
        item.add_marker("variant")


def _is_long(item: pytest.Item) -> bool:
    """Return whether a test is slow. Its own `quick` or `variant` overrides a slow file."""
    own = {marker.name for marker in item.own_markers} & {"quick", "variant", "slow"}
    markers = own or {marker.name for marker in item.iter_markers()}
    return "slow" in markers and "quick" not in markers


def _uses_older_postgresql(item: pytest.Item) -> bool:
    """Compare the value too, because `version` may also name a release of Terraform."""
    return any(_params_of(item).get(name) in _OLDER_VERSIONS for name in _VERSION_PARAMS)


def _release_of(item: pytest.Item) -> object:
    """Return the commit of the recorded release that a test has as its parameter, or None."""
    params = _params_of(item)
    return params.get("commit", params.get("release"))


def _params_of(item: pytest.Item) -> dict[str, object]:
    callspec = getattr(item, "callspec", None)
    return callspec.params if callspec else {}


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """Choose a test's shortcuts, before any fixture takes one. Measurements take none."""
    markers = ("real_executables", "bench", "chaos")
    is_as_for_users = any(item.get_closest_marker(name) for name in markers)
    forking.is_enabled = shortcuts.are_allowed = not is_as_for_users
    catalogs.select(is_whole=is_as_for_users or _release_of(item) in FULLY_TESTED)


def pytest_configure():
    """Collect garbage less often. Most objects that imports create stay alive."""
    gc.set_threshold(50_000)


def pytest_collection_finish():
    """Keep the garbage collector from scanning all imported modules again and again."""
    gc.freeze()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.skipped and os.environ.get("KL_TEST_STRICT") and not is_allowed(str(report.longrepr)):
        report.outcome, report.longrepr = "failed", f"CI allows no such skip: {report.longrepr}"
    return report


def pytest_unconfigure(config):
    """End the output with one line on the skipped tests."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if terminal and not hasattr(config, "workerinput") and "skipped" in terminal.stats:
        terminal.write_line(summary([report.longrepr[2] for report in terminal.stats["skipped"]]))


@pytest.fixture
def invocation():
    """What a command gives to a workflow, for a test that calls one directly."""
    with Invocation(Terminal()) as opened:
        yield opened


@pytest.fixture(scope="session", params=VERSIONS, ids="pg{}".format)
def cluster(request: pytest.FixtureRequest) -> Cluster:
    """A cluster of each PostgreSQL version."""
    return shared_cluster(request.param)


@pytest.fixture(scope="session")
def newest_cluster() -> Cluster:
    """A cluster of the newest PostgreSQL, for tests of what lies above SQL."""
    return shared_cluster(NEWEST)


@pytest.fixture
def database(cluster: Cluster) -> Iterator[Database]:
    """A migrated database for one test that commits."""
    with cluster.clone() as clone:
        yield clone


@pytest.fixture(scope="session")
def shared_database(cluster: Cluster) -> Database:
    """A migrated database in which nobody commits."""
    return cluster.shared_database


@pytest.fixture
def conn(shared_database: Database) -> Iterator[Connection]:
    """A session of kl_server, in a transaction that is rolled back."""
    with shared_database.rolled_back("kl_server") as session:
        yield session


@pytest.fixture
def analyst_conn(shared_database: Database) -> Iterator[Connection]:
    """A session of kl_query, which is a member of kl_analyst only; rolled back."""
    with shared_database.rolled_back("kl_query") as session:
        yield session


@pytest.fixture
def owner_conn(shared_database: Database) -> Iterator[Connection]:
    """A session that acts as kl_owner; rolled back."""
    with shared_database.rolled_back("postgres") as session:
        session.execute("set local role kl_owner")
        yield session


@pytest.fixture(scope="session")
def shared_service(newest_cluster: Cluster) -> Iterator[Server]:
    """The process behind `service`."""
    with newest_cluster.clone() as database, running_server(database) as server:
        yield server


@pytest.fixture(scope="module")
def service(shared_service: Server) -> Iterator[Server]:
    """A real server on a migrated database; each test has state names of its own."""
    yield shared_service
    _remove_states(shared_service)


@pytest.fixture(scope="module")
def each_service(cluster: Cluster, lasting_server) -> Iterator[Server]:
    """A real server per PostgreSQL version; whatever uses it runs once on each."""
    server = lasting_server(cluster)
    yield server
    _remove_states(server)


def _remove_states(server: Server) -> None:
    """Plans search all states, and chance decides which files a process runs next.

    A state that is only deleted would stay in the history views.
    """
    server.superuser.execute(
        "select pg_advisory_xact_lock(kl_internal.filler_key(id)) from kl_internal.states;"
        " select kl_internal.delete_states(id) from kl_internal.environments"
    )


@pytest.fixture(scope="session")
def lasting_server():
    """Return the one server of this process for a cluster and some settings.

    pytest ends a fixture that uses `cluster` whenever the version changes, as it does in each file.
    """
    with ExitStack() as stack:

        @cache
        def started(cluster, **variables):
            database = stack.enter_context(cluster.clone())
            return stack.enter_context(running_server(database, **variables))

        yield started


@pytest.fixture
def backend(service: Server) -> Backend:
    """A client for a state that no other test has."""
    return service.backend()
