"""Cost against size, beside other ways to keep a state.

It writes tables of docs/reference/performance.md and, with KL_BENCH_LARGE, docs/pictures/cost.svg.
"""

import statistics
from contextlib import suppress
from functools import partial
from pathlib import Path

import psycopg
import pytest

from tests.figures.table import SizeTable
from tests.support.estates import large
from tests.support.estates.measuring import (
    IS_LARGE,
    Clock,
    Writer,
    insert_jsonb,
    insert_text,
    large_body,
    memory_rise,
    milliseconds,
    request,
    select_jsonb,
    select_text,
    settle,
    sizes,
    write_file,
)
from tests.support.servers.service import Server

pytestmark = pytest.mark.bench

SIZES = sizes(1_000, 10_000, larger=[100_000])
_PICTURE = Path(__file__).parents[2] / "docs" / "pictures" / "cost.svg"

# By the number of objects. A short upload varies most, because it waits for the disk.
_ROUNDS = {1_000: 15, 10_000: 5, 100_000: 3}

Numbers = dict[str, float]


def test_sizes(server: Server, tmp_path: Path) -> None:
    costs, goals = SizeTable("seconds"), SizeTable()
    for size in SIZES:
        seconds, ratios = _cost(server, tmp_path, size)
        costs.add(size, seconds)
        goals.add(size, ratios | _small_steps(server, size))
    medians = goals.rows["one object, ms: median"]
    for size in SIZES:
        goals.add(
            size, {"one object: median / at the first size": medians[size] / medians[SIZES[0]]}
        )
    costs.show()
    goals.show()
    if IS_LARGE:
        _draw(costs.rows)


def _cost(server: Server, folder: Path, size: int) -> tuple[Numbers, Numbers]:
    """Store and read a document in four ways. Return the seconds, and their ratios."""
    clock, first, second = Clock(), large_body(size), large_body(size, 2)
    conn, file = server.superuser, folder / "terraform.tfstate"
    peak = 0  # a later upload reuses the memory of the first
    for number in range(_ROUNDS.get(size, 1)):
        name = f"s{size}-{number}"
        with memory_rise(server) as used:
            clock.time("Kilolock: first upload", partial(request, server, "POST", name, first))
        peak = max(peak, used())
        settle(conn)
        clock.time("Kilolock: one change", partial(request, server, "POST", name, second))
        clock.time("Kilolock: read", partial(request, server, "GET", name))
        clock.time("pg backend: write", partial(insert_text, conn, first))
        clock.time("pg backend: read", partial(select_text, conn))
        with suppress(psycopg.errors.ProgramLimitExceeded):  # jsonb cannot be as large as that
            clock.time("jsonb column: write", partial(insert_jsonb, conn, first))
            clock.time("jsonb column: read", partial(select_jsonb, conn))
        clock.time("file: write", partial(write_file, file, first))
        clock.time("file: read", file.read_bytes)
    conn.execute("drop table public.states, public.bodies, public.pieces")
    seconds = clock.medians
    ratios = {
        "one change / first upload": seconds["Kilolock: one change"]
        / seconds["Kilolock: first upload"],
        "slowest first upload / median": clock.slowest("Kilolock: first upload")
        / seconds["Kilolock: first upload"],
        "server memory / size": peak / len(first),
    }
    if "jsonb column: read" in seconds:
        ratios |= {
            "first upload / jsonb write": seconds["Kilolock: first upload"]
            / seconds["jsonb column: write"],
            "read / jsonb read": seconds["Kilolock: read"] / seconds["jsonb column: read"],
        }
    return seconds, ratios


def _small_steps(server: Server, size: int) -> Numbers:
    """Return the milliseconds of small requests: those of the protocol, and of an output."""
    state = f"s{size}-0"
    writer = Writer(server, state)
    writer.claim()

    def read_output() -> None:
        assert server.client.get(f"/v1/outputs/{state}?output=vpc_id").text == '"vpc-1"'

    # A commit waits for the disk, and so does a plain insert. They take turns to show its share.
    conn = server.superuser
    conn.execute("create table if not exists public.probes (number int)")
    insert = partial(conn.execute, "insert into public.probes values (1)")
    commits, inserts = zip(
        *((writer.commit(number), milliseconds(insert)) for number in range(1000)), strict=True
    )
    taken = {
        "one object, ms: median": statistics.median(commits),
        "one object, ms: 99 %": statistics.quantiles(commits, n=100)[98],
        "plain insert, ms: median": statistics.median(inserts),
        "plain insert, ms: 99 %": statistics.quantiles(inserts, n=100)[98],
        "scope of a module, ms": statistics.median(writer.expand(large.MODULE) for _ in range(20)),
        "read an output, ms": statistics.median(milliseconds(read_output) for _ in range(100)),
    }
    taken["one object: 99 % / median"] = (
        taken["one object, ms: 99 %"] / taken["one object, ms: median"]
    )
    if size >= 100_000:

        def addresses(blocks: range) -> list[str]:
            return [large.address(block, key) for block in blocks for key in range(10)]

        Writer(server, state).reserve(addresses(range(1, 1001)))
        wanted = addresses(range(1001, 1101))
        taken["reserve 1,000 beside 10,000, ms"] = statistics.median(
            Writer(server, state).reserve(wanted, release=True) for _ in range(5)
        )
    return taken


def _draw(costs: dict[str, dict[int, float]]) -> None:
    """Draw the seconds against the number of objects."""
    from matplotlib import pyplot

    pyplot.rcParams |= {
        "svg.fonttype": "none",
        "svg.hashsalt": "kilolock",
        "font.family": "sans-serif",
    }
    figure, (writes, reads) = pyplot.subplots(1, 2, figsize=(9, 3.6), layout="constrained")
    writes.set(title="Write")
    reads.set(title="Read")
    for name, seconds in costs.items():
        axes = reads if name.endswith(": read") else writes
        axes.loglog(list(seconds), list(seconds.values()), marker=".", label=name)
    for axes in (writes, reads):
        axes.set(xlabel="objects", ylabel="seconds")
        axes.spines[["top", "right"]].set_visible(False)
        axes.legend(fontsize="x-small", frameon=False)
    figure.savefig(_PICTURE, metadata={"Date": None})
