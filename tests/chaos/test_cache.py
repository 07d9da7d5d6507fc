"""The cache of masked objects stays right under concurrent writes, new marks, scrubs and kills.

Threads share a shuffled list of operations, some of which are checks. A check uses one snapshot:
- Each view has the same rows as with a fresh masking, which ignores the cache.
- No view shows a word whose mark was acknowledged before the snapshot.
- No table contains a word whose scrub had ended before the snapshot.

A stale row can be repaired by chance, when a later operation invalidates it. So the test has
several rounds, each with one kill, and each ends with a check of the filled cache.
KL_TEST_SEED fixes the operations and their choices, but not how the threads interleave.
"""

import os
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from psycopg import IsolationLevel

from tests.support.processes.waiting import wait_for
from tests.support.servers.cache_operations import Operations
from tests.support.servers.killable import KillableServer, killable_server
from tests.support.states.random_edits import WORD

pytestmark = pytest.mark.chaos

SEED = int(os.environ.get("KL_TEST_SEED", "1000"))
THREADS = 5
# One for each round.
KILLS = [KillableServer.kill_kld, KillableServer.kill_postgresql] * 3
LEAKS_PER_ROUND = 2  # one for each kind of scrub
CHECKS_PER_ROUND = 4
OPERATIONS_PER_ROUND = {
    Operations.upload: 8,
    Operations.copy_output: 4,
    Operations.destroy: 2,
    Operations.mark_attribute: 4,
    Operations.mark_output: 3,
    Operations.leak: LEAKS_PER_ROUND,
    Operations.refresh: 2,
    Operations.move: 3,
    Operations.remove: 2,
    Operations.roll_back: 2,
    Operations.prune: 1,
    Operations.delete_and_restore: 1,
    Operations.import_schema: 1,
    Operations.exempt: 1,
}

# Every check reads these, which show most of the cache.
MAIN_VIEWS = ["resources", "resource_changes", "inventory_history"]
OTHER_VIEWS = [
    "activity",
    "drift",
    "drift_history",
    "duplicate_resources",
    "hidden_values",
    "incomplete_states",
    "inventory",
    "inventory_at(now() - interval '10 seconds')",
    "name_references",
    "outputs",
    "past_hidden_words",
    "remote_state_reads",
    "resource_history",
    "resource_identifiers",
    "resource_references",
    "type_attributes",
]

# A pause between a transaction's last statement and its commit widens the races.
_DELAY_COMMITS = """
    create function public.delay() returns trigger language plpgsql
    as 'begin perform pg_sleep(random() ^ 2 * 0.5); return null; end';
    create constraint trigger delay after insert on kl_internal.state_versions
    initially deferred for each row execute function public.delay();
    create constraint trigger delay after insert on kl_internal.events
    initially deferred for each row execute function public.delay()
"""
_INVALIDATE_ALL = "select kl_internal.invalidate_states(array(select id from kl_internal.states))"
_FILL_AND_TEST = """
    select kl.fill_cache(), not exists (select from kl_internal.cache_backlog)
        and not exists (select from kl_internal.change_backlog)
        and not exists (select from kl_internal.summary_backlog)
"""
# The tables that are left out hold the large catalog of provider schemas, and no values.
_TABLES = """
    select tablename from pg_tables
    where schemaname = 'kl_internal' and tablename !~ 'shapes|attribute_types|computed_attributes'
"""


def test_the_cache_equals_a_fresh_masking():
    print(f"\nKL_TEST_SEED={SEED}")
    chance = random.Random(SEED)
    happened = Counter()
    with killable_server() as server:
        operations = Operations(server)
        operations.create_states(chance)
        # The checks would prove nothing if the views hid a word without a mark.
        assert WORD.search(str(server.rows("select attributes from kl.resources")))
        for _ in range(LEAKS_PER_ROUND):
            assert operations.leak(chance)
        server.in_session(lambda conn: conn.execute(_DELAY_COMMITS))

        for kill in KILLS:
            happened.update(_run_round(server, _plan_round(server, operations, kill, chance)))
            _check(server, operations, MAIN_VIEWS + OTHER_VIEWS)
            assert server.rows("select v.* from kl.states, kl.verify_state(state) as v") == []
        assert server.rows("select * from kl.sensitive_marks where upstream is not null")

    print(*(f"{name}: {count}" for name, count in sorted(happened.items())), sep="\n")
    rounds = len(KILLS)
    assert happened["kill_kld"] == happened["kill_postgresql"] == rounds / 2
    assert happened["check"] == rounds * CHECKS_PER_ROUND
    assert len(operations.marked) == happened["mark_attribute"] + happened["mark_output"] > 0
    assert len(operations.scrubbed) == rounds * LEAKS_PER_ROUND


def _plan_round(server, operations, kill, chance):
    """Return the steps of a round in random order. Each is a name and a function."""
    steps = []
    for operation in Counter(OPERATIONS_PER_ROUND).elements():
        attempt = partial(operation, operations, random.Random(chance.random()))
        steps.append((operation.__name__, partial(wait_for, attempt, seconds=300)))
    # These words leaked before this round, so they have had the time to reach the cache.
    for scrub in _scrub, _scrub_without_fillers:
        word = operations.leaked.pop()
        assert operations.states_with(word)
        steps.append(("scrub", partial(scrub, server, operations, word)))
    for _ in range(CHECKS_PER_ROUND):
        views = MAIN_VIEWS + chance.sample(OTHER_VIEWS, 2)
        steps.append(("check", partial(_check, server, operations, views)))
    chance.shuffle(steps)
    # Keep the kill away from both ends, so that the other threads are at work.
    position = chance.randrange(THREADS, len(steps) - THREADS)
    steps.insert(position, (kill.__name__, partial(kill, server)))
    return steps


def _run_round(server, steps):
    """Run the steps, and fill the cache meanwhile and afterwards. Return their names."""
    has_ended = threading.Event()

    def run(step):
        name, function = step
        function()
        return name

    def fill(conn):
        while not has_ended.wait(0.1):
            conn.execute("select kl.fill_cache()")
        wait_for(lambda: conn.execute(_FILL_AND_TEST).fetchone()[1])

    with ThreadPoolExecutor(1) as filler, ThreadPoolExecutor(THREADS) as workers:
        # This filler competes with the server's, and is quicker to meet an uncommitted write.
        filling = filler.submit(server.in_session, fill)
        try:
            names = list(workers.map(run, steps))
        finally:
            has_ended.set()
        filling.result()
    return names


def _scrub(server, operations, word):
    operations.scrub(word)
    server.in_session(lambda conn: _assert_not_stored(conn, [word]))


def _scrub_without_fillers(server, operations, word):
    """A filler would soon replace a cached row that the scrub has only invalidated."""

    def scrub(conn):
        with conn.transaction():
            conn.execute("select kl_internal.block_fillers()")
            _scrub(server, operations, word)

    server.in_session(scrub)


def _check(server, operations, views):
    marked, scrubbed = set(operations.marked), list(operations.scrubbed)

    def read_both_ways(conn):
        conn.isolation_level = IsolationLevel.REPEATABLE_READ
        with conn.transaction(force_rollback=True):
            _assert_not_stored(conn, scrubbed)
            shown = {view: _rows_of(conn, view) for view in views}
            conn.execute(_INVALIDATE_ALL)
            return shown, {view: _rows_of(conn, view) for view in views}

    shown, fresh = server.in_session(read_both_ways)
    for view in views:
        stale, missing = list(shown[view] - fresh[view]), list(fresh[view] - shown[view])
        assert (stale, missing) == ([], []), f"kl.{view} differs from a fresh masking"
        unmasked = [row for row in shown[view] if marked.intersection(WORD.findall(row))]
        assert unmasked == [], f"kl.{view} shows a marked word"


def _rows_of(conn, view):
    return Counter(row for (row,) in conn.execute(f"select to_jsonb(v)::text from kl.{view} as v"))


def _assert_not_stored(conn, words):
    for (table,) in conn.execute(_TABLES).fetchall():
        query = f"select t::text from kl_internal.{table} as t where t::text like any (%s)"
        found = conn.execute(query, [[f"%{word}%" for word in words]]).fetchall()
        assert found == [], f"kl_internal.{table} contains a scrubbed word"
