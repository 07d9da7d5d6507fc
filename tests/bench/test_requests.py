"""The CPU time of everyday requests in a filled database, beside the baseline and PostgreSQL 15.

It counts kld and the sessions that serve the requests, but not the indexer. The installations take
turns, so that a slow phase of the machine affects all of them.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from time import monotonic

import psutil
import pytest

from tests.bench.baseline import MOST_SLOWDOWN, running_baseline
from tests.bench.table import Table
from tests.support.clusters import NEWEST, VERSIONS, running_cluster
from tests.support.measuring import (
    Writer,
    cpu_clock,
    fill_database,
    insert_jsonb,
    large_body,
    process_of,
    request,
    settle,
)
from tests.support.service import running_server
from tests.support.waiting import wait_for

pytestmark = pytest.mark.bench

BASELINE, NOW, OLDEST = "baseline", "now", "PostgreSQL 15"
WRITERS, WRITING_SECONDS = 24, 10
_SESSIONS = """
    select pid from pg_stat_activity
    where datname = current_database() and application_name in ('kld', 'kld reader')
        and backend_type = 'client backend'
"""
# The server's indexer uses the same sessions as the requests. `settle` does its work instead.
_STOP_THE_INDEXER = """
    alter function kl.fill_cache() rename to fill_cache_now;
    create function kl.fill_cache() returns integer language sql security definer
    return case when session_user = 'kl_server' then 0 else kl.fill_cache_now() end
"""
_NINE_STATES = "array(select kl.state_id('filler/' || n) from generate_series(1, 9) as n)"
_FORGET = {
    "unindexed": f"""
        delete from kl_internal.identifier_cache where state_id = any ({_NINE_STATES});
        insert into kl_internal.identifier_cache (state_id, id)
        select state_id, id from kl_internal.resource_cache where state_id = any ({_NINE_STATES})
    """,
    "uncached": f"select kl_internal.invalidate_states({_NINE_STATES})",
}


@pytest.fixture(scope="module")
def servers():
    with ExitStack() as stack:
        newest = stack.enter_context(running_cluster(durable=True))
        running = {NOW: stack.enter_context(running_server(stack.enter_context(newest.clone())))}
        empty = stack.enter_context(newest.empty_database())
        running[BASELINE] = stack.enter_context(running_baseline(empty))
        if 15 in VERSIONS and NEWEST != 15:
            oldest = stack.enter_context(running_cluster(15, durable=True))
            running[OLDEST] = stack.enter_context(
                running_server(stack.enter_context(oldest.clone()))
            )
        for server in running.values():
            server.superuser.execute(_STOP_THE_INDEXER)
            fill_database(server)
        yield running


def cpu_seconds(process):
    return cpu_clock(process.pid) / 1000


def used_so_far(server):
    sessions = [psutil.Process(pid) for (pid,) in server.rows(_SESSIONS)]
    assert sessions, "the database's share would be missing"
    return Counter(kld=cpu_seconds(process_of(server)), database=sum(map(cpu_seconds, sessions)))


def measure(servers, send, rounds, each_round):
    """Return the CPU milliseconds of one request, by server and process. Round 0 warms them up."""
    used = {name: Counter() for name in servers}
    for round_no in range(rounds + 1):
        for name, server in servers.items():
            before = used_so_far(server)
            for number in range(round_no * each_round, (round_no + 1) * each_round):
                send(server, number)
            if round_no:
                used[name] += used_so_far(server) - before
    scale = 1000 / (rounds * each_round)
    return {name: Counter({k: v * scale for k, v in each.items()}) for name, each in used.items()}


def both_releases(servers):
    return {name: servers[name] for name in (BASELINE, NOW)}


def compare(table, title, used):
    for name in (BASELINE, NOW):
        table.note(f"{title}: {name}, CPU ms", used[name].total())
    ratio = used[NOW].total() / used[BASELINE].total()
    table.ratio(f"{title}: now / baseline", ratio, MOST_SLOWDOWN)


def test_download(servers):
    table = Table()
    used = measure(servers, lambda server, _: request(server, "GET", "filler/1"), 5, 100)
    compare(table, "GET of 100 objects", used)
    if OLDEST in used:
        ratio = used[OLDEST]["database"] / used[NOW]["database"]
        table.ratio(f"the database's share: PostgreSQL 15 / {NEWEST}", ratio, 1.3)
    table.show()


@pytest.mark.parametrize("kind", _FORGET)
def test_users(servers, kind):
    """Uncached objects, as after an upgrade, must also be masked before the search."""
    table, found = Table(), {}

    def search(server, _):
        found[server.url] = server.call(
            "object_users", state="filler/0", addresses=["aws_subnet.r9"]
        )

    for server in both_releases(servers).values():
        settle(server.superuser)
        server.superuser.execute(_FORGET[kind])
    used = measure(both_releases(servers), search, 5, 4)
    assert found[servers[NOW].url] == found[servers[BASELINE].url] != []
    compare(table, f"users of an object beside 900 {kind} objects", used)
    table.show()


def test_first_upload_beside_jsonb(servers):
    table, server, body, rounds = Table(), servers[NOW], large_body(1000), 15
    settle(server.superuser)
    session = psutil.Process(server.superuser.info.backend_pid)
    uploads = inserts = 0
    for number in range(rounds):
        before = used_so_far(server)
        request(server, "POST", f"large/{number}", body)
        uploads += (used_so_far(server) - before).total()
        before = cpu_seconds(session)
        insert_jsonb(server.superuser, body)
        inserts += cpu_seconds(session) - before
    table.note("first upload of 1,000 objects, CPU ms", uploads * 1000 / rounds)
    table.ratio("the same / a jsonb insert", uploads / inserts, 1.35)
    table.show()


def test_writers_of_one_state(servers):
    table, server = Table(), servers[NOW]
    request(server, "POST", "shared", large_body(1000))
    settle(server.superuser)
    writers = [Writer(server, "shared", number) for number in range(WRITERS)]
    for writer in writers:
        writer.claim()
    before, end = rollbacks(server), monotonic() + WRITING_SECONDS

    def write(writer):
        commits = 0
        while monotonic() < end:
            writer.commit(commits)
            commits += 1
        return commits

    with ThreadPoolExecutor(WRITERS) as threads:
        commits = sum(threads.map(write, writers))
    seconds = monotonic() - end + WRITING_SECONDS
    table.note(f"{WRITERS} writers, commits per second", commits / seconds)
    table.limit("rollbacks for each commit", (rollbacks(server) - before) / commits, 0)
    table.show()


def rollbacks(server):
    """Return the database's count. A session reports its own at the latest when it ends."""
    pids = [pid for (pid,) in server.rows(_SESSIONS)]
    server.rows("select pg_terminate_backend(unnest(%(pids)s::int[]))", pids=pids)
    wait_for(lambda: not any(map(psutil.pid_exists, pids)))
    query = "select xact_rollback from pg_stat_database where datname = current_database()"
    return server.rows(query)[0][0]
