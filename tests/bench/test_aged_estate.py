"""An installation is as fast after a year as on its first day.

Each benchmark makes the estate ten times as large in one respect.
"""

import math
from contextlib import ExitStack
from dataclasses import replace
from functools import cache

import pytest

from tests.bench.meter import running_meter
from tests.bench.results import CONSTANT, LINEAR
from tests.bench.server_setup import WITHOUT_BACKGROUND_WORK
from tests.support.estates import aged_estate
from tests.support.estates.aged_estate import APP, NETWORK, Estate, Team
from tests.support.estates.everyday_work import ACTIVITY, ALL_STATES, HISTORY, ONE_STATE
from tests.support.estates.measuring import settle
from tests.support.modules.scoped_plans import run
from tests.support.servers.service import running_server

pytestmark = pytest.mark.bench

# It is older than the 30 days for which a temporary slice stays.
_YOUNG = Estate(states=50, days=32, days_per_apply=2)
# The usual allowance would hide one row for each apply, or for each state.
_SPARE_ROWS = 100

# The exceptions. Only their record limits them.
_GROWS_WITH_AGE = {
    # It shows 45 days, which is more than the young estate has.
    "/ui",
    # A hash join reads all states, also deleted ones, if that is cheaper than a lookup per row.
    "SQL: changes of a week",
    "SQL: events of a week",
    "SQL: latest changes",
    "SQL: refreshes of a week",
    "SQL: versions of a week",
    # It reads no older objects. But the older estate's plan scans the few blocks for each object.
    "SQL: resources at a date",
    # These read the history of the objects.
    "/ui/inventory",
    "SQL: inventory at a date",
    "SQL: inventory of a state at a date",
}
_GROWS_WITH_STATES = {
    # The view finds all references before it applies a filter.
    "SQL: references of a state",
}


@pytest.fixture(scope="module")
def database_of(quiet_cluster):
    """Return a function that builds each estate once."""
    with ExitStack() as stack:

        @cache
        def build(estate):
            database = stack.enter_context(quiet_cluster.clone())
            with running_server(database, prelude=WITHOUT_BACKGROUND_WORK) as server:
                aged_estate.build(server, estate)
                Team(server).refresh(NETWORK)  # the first one indexes the owners in all states
                settle(server.superuser)
            return database

        yield build


@pytest.fixture
def meters(database_of, results, tmp_path):
    """Return a function that yields the size and a meter for the young estate, and a larger one."""
    results.spare_rows = _SPARE_ROWS

    def at_both_sizes(field):
        for size in (getattr(_YOUNG, field), 10 * getattr(_YOUNG, field)):
            database = database_of(replace(_YOUNG, **{field: size}))
            directory = tmp_path.resolve() / str(size)
            directory.mkdir()
            with (
                database.cluster.clone(database) as copy,
                running_meter(copy, results, directory) as meter,
            ):
                yield size, meter

    return at_both_sizes


def test_age_of_an_estate(meters):
    for days, meter in meters("days"):
        count(meter, days, ALL_STATES | ACTIVITY | ONE_STATE, CONSTANT, _GROWS_WITH_AGE)
        count_plan_and_apply(meter, days)


def test_states_of_an_aged_estate(meters):
    for states, meter in meters("states"):
        count(meter, states, ALL_STATES, LINEAR)
        count(meter, states, ACTIVITY | HISTORY | ONE_STATE, CONSTANT, _GROWS_WITH_STATES)
        count_plan_and_apply(meter, states)


def test_refreshes_that_found_nothing(meters):
    for refreshes, meter in meters("refreshes_per_day"):
        count(meter, refreshes, ACTIVITY | HISTORY, CONSTANT)

        meter.server.call("prune_state", state=NETWORK, keep="20 days", apply=True)
        settle(meter.server.superuser)
        after_prune = {f"after a prune, {name}": work for name, work in HISTORY.items()}
        count(meter, refreshes, after_prune, CONSTANT)


def count(meter, size, operations, sql_growth, exceptions=()):
    for name, work in operations.items():
        limit = math.inf if name in exceptions else sql_growth
        with meter.counting(name, size, growth=CONSTANT, sql_growth=limit):
            work(meter.server)


def count_plan_and_apply(meter, size):
    terraform = meter.folder(meter.server.backend(APP))
    blocks = aged_estate.configuration(meter.server)
    terraform.write(blocks)
    terraform.write('resource "terraform_data" "added" {}', "added.tf")
    for line in ("plan -f added.tf", "apply -changed -auto-approve"):
        with meter.counting(f"kl {line}", size, growth=CONSTANT, sql_growth=CONSTANT):
            assert "1 to add, 0 to change, 0 to destroy" in run(terraform, line).out
