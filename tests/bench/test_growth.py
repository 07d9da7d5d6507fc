"""Ten times the input should cost about ten times as much."""

from functools import partial

import pytest

from tests.bench.table import Table
from tests.support.documents import instance, resource, state
from tests.support.engine import ask
from tests.support.measuring import get_during_pages, milliseconds, settle

pytestmark = pytest.mark.bench


def test_growth(server):
    small, large = measure(server, 1000), measure(server, 10_000)
    table = Table()
    for name in small:
        table.note(f"{name}: 1,000, ms", small[name])
        table.ratio(f"{name}: 10,000 / 1,000", large[name] / small[name], 15)
    table.show()


def test_growth_of_the_overview(server):
    """Drawing many modules is work in Python, which must not hold up Terraform's requests."""
    table, taken, small = Table(), {}, server.backend()
    small.post(state(1, resource())).raise_for_status()
    for size in (1000, 10_000):
        backend = server.backend()
        modules = (resource(module=f"module.m{no}") for no in range(size))
        backend.post(state(1, *modules)).raise_for_status()
        settle(server.superuser)
        page = f"/ui/state?name={backend.name}"
        server.client.get(page).raise_for_status()
        taken[size] = min(milliseconds(partial(server.client.get, page)) for _ in range(3))
        table.note(f"overview of {size:,} modules, ms", taken[size])
        busy = get_during_pages(server.client, small.path, page)
        table.note(f"state GET during 16 overviews of {size:,} modules, ms", busy)
    table.ratio("overview: 10,000 / 1,000", taken[10_000] / taken[1000], 15)
    table.show()


def chain(size):
    """Return a module in which each resource has its own list of dependencies."""
    needs = [[], *([f"module.m0.terraform_data.r{no}"] for no in range(size - 1))]
    return [
        resource(f"r{no}", instance({"id": no}, dependencies=needs[no]), module="module.m0")
        for no in range(size)
    ]


def measure(server, size):
    backend = server.backend()
    backend.post(state(1, *chain(size))).raise_for_status()
    settle(server.superuser)
    selectors = [{"kind": "resource_address", "value": f"a.absent{no}"} for no in range(size)]
    expand = partial(ask, backend, "scope/expand", selectors=selectors)

    def move(no):
        moves = [{"address": f"module.m{no}", "to": f"module.m{no + 1}"}]
        server.call("move_resources", state=backend.name, moves=moves, apply=True)

    return {
        "expand absent selectors": min(milliseconds(expand) for _ in range(3)),
        "move a module": min(milliseconds(partial(move, no)) for no in range(3)),
    }
