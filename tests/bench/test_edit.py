"""The time of kl state edit must not depend on the size of the state."""

import statistics
import time

import pytest

from tests.bench.table import Table
from tests.support import large
from tests.support.client import Kl
from tests.support.costs import cpu_seconds, postmaster
from tests.support.measuring import IS_LARGE, large_body, process_of, request, settle

pytestmark = pytest.mark.bench

SMALL = 1_000
LARGE = 100_000 if IS_LARGE else 10_000
ROUNDS = 30
LIMIT = 1.5


def test_edit(server, tmp_path, capfdbinary):
    """kl runs in this process, because its start-up would hide a difference."""
    for size in (SMALL, LARGE):
        request(server, "POST", f"edit-{size}", large_body(size))
    settle(server.superuser)
    kl, patch = Kl(capfdbinary), tmp_path / "patch.json"
    processes = [process_of(server), postmaster(server.superuser)]

    def edit(size, number):
        """Return the CPU seconds of kl, the server and PostgreSQL."""
        patch.write_text(f'{{"size": {number}}}')
        where = f"-state-url={server.url}/v1/states/edit-{size}"
        others, own = sum(map(cpu_seconds, processes)), time.process_time()
        done = kl("state", "edit", large.address(0, 0), where, f"-patch={patch}")
        own = time.process_time() - own
        assert b"edited, serial" in done.out, done.err
        return own + sum(map(cpu_seconds, processes)) - others

    rounds = [(edit(SMALL, number), edit(LARGE, number)) for number in range(ROUNDS)]
    at_small, at_large = map(statistics.median, zip(*rounds, strict=True))
    table = Table()
    table.note(f"kl state edit, {SMALL:,} objects, CPU ms", at_small * 1000)
    table.note(f"kl state edit, {LARGE:,} objects, CPU ms", at_large * 1000)
    table.ratio("large against small", at_large / at_small, LIMIT)
    with capfdbinary.disabled():
        table.show()
