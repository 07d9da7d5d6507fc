"""Many writers, and many versions."""

import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import chain

import pytest

from cli.output import print_table
from tests.support.estates.measuring import (
    IS_LARGE,
    Writer,
    large_body,
    milliseconds,
    request,
    settle,
)
from tests.support.servers.service import Server

pytestmark = pytest.mark.bench

WRITERS = (1, 2, 4, 8, 16, 32) if IS_LARGE else (1, 4, 16)
_SECONDS = 5
_SIZE = 100_000 if IS_LARGE else 10_000
_WRITERS_STATE = 400  # objects, so that each writer has a resource


def test_writers(server: Server) -> None:
    """Each writer changes a resource of its own again and again."""
    table = []
    for count in WRITERS:
        line: list[object] = [count]
        for states in ([f"w{count}"] * count, [f"w{count}-{number}" for number in range(count)]):
            for state in set(states):
                request(server, "POST", state, large_body(_WRITERS_STATE))
            settle(server.superuser)
            writers = [Writer(server, state, number) for number, state in enumerate(states)]
            for writer in writers:
                writer.claim()
            end = time.monotonic() + _SECONDS

            def write(writer: Writer, end: float = end) -> list[float]:
                taken = []
                while time.monotonic() < end:
                    taken.append(writer.commit(len(taken)))
                return taken

            with ThreadPoolExecutor(count) as pool:
                taken = sorted(chain.from_iterable(pool.map(write, writers)))
            line += [f"{len(taken) / _SECONDS:.0f}", f"{taken[len(taken) // 2]:.0f}",
                     f"{taken[len(taken) * 99 // 100]:.0f}"]  # fmt: skip
        table.append(line)
    print_table(
        ("writers", "one state: commits/s", "median ms", "99 % ms", "a state each: commits/s",
         "median ms", "99 % ms"),
        table,
    )  # fmt: skip


def test_versions(server: Server) -> None:
    """A thousand changes of one object in a large state."""
    request(server, "POST", "long", large_body(_SIZE))
    settle(server.superuser)
    writer = Writer(server, "long")
    writer.claim()
    total = "select pg_total_relation_size('kl_internal.objects')"
    ((before,),) = server.rows(total)
    commits = [writer.commit(number) for number in range(1000)]
    ((after,),) = server.rows(total)
    steps = {
        "first 100 commits, median": statistics.median(commits[:100]),
        "last 100 commits, median": statistics.median(commits[-100:]),
        "kl history -n 20": milliseconds(
            partial(server.call, "state_history", state="long", limit=20)
        ),
        "kl diff": milliseconds(
            partial(server.call, "diff_versions", state="long", **{"from": "v1", "to": "current"})
        ),
        "read the current version": milliseconds(partial(request, server, "GET", "long")),
        "read version 1": milliseconds(partial(request, server, "GET", "long?version=v1")),
        "kl verify": milliseconds(partial(server.call, "verify_state", state="long")),
    }
    print_table(("", "ms"), [(name, f"{value:.0f}") for name, value in steps.items()])
    print(f"1,000 versions took {(after - before) / 2**20:.1f} MiB; one has {_SIZE:,} objects")
