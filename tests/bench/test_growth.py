"""Ten times the input may take about ten times the CPU time.

These operations work inside one function call or in Python, where counts cannot see them grow.
"""

import json
from functools import partial
from itertools import count

import pytest

from tests.bench.cpu_time import cpu_ratio
from tests.bench.results import LINEAR
from tests.support.estates.layers import layered
from tests.support.estates.measuring import fill_cache, settle
from tests.support.servers.engine import ask
from tests.support.states.documents import instance, resource, state
from tests.support.states.findings import Team, aws, port

pytestmark = pytest.mark.bench

# Texts whose only secret comes last, after harmless names that the judge must look at.
_TEXTS = {
    "a script": lambda lines: 'export TOKEN="$TOKEN"\necho done\n' * lines + "DB_PASS=treetop",
    "YAML": lambda lines: "- name: a\n  password: ''\n  key: b\n" * lines + "token: treetop",
    "JSON": lambda lines: json.dumps(
        [{"name": "TOKEN", "value": "$TOKEN"}] * lines + [{"token": "treetop"}]
    ),
    "base64": lambda lines: "a2V5c2Vjkeyc2VjcmV0passdG9rZW4" * lines + " token=treetop",
}
_FINDINGS = {
    "rules": lambda size: {"ingress": [port(no) for no in range(size)]},
    "tags": lambda size: {"tags": {f"key{no}": "value" for no in range(size)}},
}


@pytest.fixture
def database(quiet_cluster):
    with quiet_cluster.clone() as empty:
        yield empty


@pytest.fixture
def limit_growth(server, results):
    def compare(name, size, prepare):
        """`prepare` takes a size, and returns the operation to time."""
        small, large = prepare(size), prepare(10 * size)
        settle(server.superuser)
        ratio = cpu_ratio(server, large, small, rounds=3)
        results.limit(f"{name}: {10 * size:,} / {size:,}", ratio, LINEAR)

    return compare


def test_growth_of_a_scope(server, limit_growth):
    def prepare(size):
        selectors = [{"kind": "resource_address", "value": f"a.absent{no}"} for no in range(size)]
        return partial(ask, uploaded(server, chain(size)), "scope/expand", selectors=selectors)

    limit_growth("absent selectors", 500, prepare)


def test_growth_of_a_move(server, limit_growth):
    def move(backend, numbers):
        number = next(numbers)
        moves = [{"address": f"module.m{number}", "to": f"module.m{number + 1}"}]
        server.call("move_resources", state=backend.name, moves=moves, apply=True)

    def prepare(size):
        return partial(move, uploaded(server, chain(size)), count())

    limit_growth("objects of a moved module", 300, prepare)


def test_growth_of_dependents(server, limit_growth):
    def count_related(backend, blocks, layers):
        last = f"terraform_data.r{blocks - 1}"
        for function, address in (("blast_radius", "terraform_data.r0"), ("dependencies_of", last)):
            query = f"select count(*) from kl.{function}(%(name)s, %(address)s)"
            found = server.rows(query, name=backend.name, address=address)
            assert found == [(blocks - blocks // layers,)]

    def prepare(modules, dependencies):
        blocks = 6 * round((2 * dependencies) ** 0.5 / 6)
        layers = modules or blocks
        return partial(count_related, uploaded(server, layered(blocks, layers)), blocks, layers)

    limit_growth("stored dependencies of six modules", 10_000, partial(prepare, 6))
    limit_growth("stored dependencies of one chain", 10_000, partial(prepare, None))


def test_growth_of_the_overview(server, limit_growth):
    def prepare(size):
        backend = uploaded(server, [resource(module=f"module.m{no}") for no in range(size)])
        return lambda: server.client.get(f"/ui/state?name={backend.name}").raise_for_status()

    limit_growth("modules", 500, prepare)


def test_growth_of_the_search_for_secrets(server, limit_growth):
    def search(backend):
        server.rows("select kl.reset_cache(%(name)s)", name=backend.name)
        fill_cache(server.superuser)

    def prepare(text, lines):
        return partial(search, uploaded(server, [resource("a", instance({"text": text(lines)}))]))

    for name, text in _TEXTS.items():
        limit_growth(f"lines of {name}", 500, partial(prepare, text))
    assert server.rows("select from kl.resources where attributes::text ~ 'treetop'") == []


def test_many_findings_of_one_object(server, limit_growth):
    def list_both(team, size):
        assert len(team.call("list_findings")) == size
        assert len(team.call("list_drift")) == 1

    def prepare(attributes, size):
        team = Team(server.backend())
        team.apply(aws("aws_security_group.web", **attributes(0)))
        team.refresh(aws("aws_security_group.web", **attributes(size)))
        return partial(list_both, team, size)

    for name, attributes in _FINDINGS.items():
        limit_growth(f"listed {name}", 50, partial(prepare, attributes))


def uploaded(server, resources):
    backend = server.backend()
    backend.post(state(1, *resources)).raise_for_status()
    return backend


def chain(size):
    """Return a module in which each resource has its own list of dependencies."""
    needs = [[], *([f"module.m0.terraform_data.r{no}"] for no in range(size - 1))]
    return [
        resource(f"r{no}", instance({"id": no}, dependencies=needs[no]), module="module.m0")
        for no in range(size)
    ]
