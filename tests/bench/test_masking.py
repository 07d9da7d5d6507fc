"""What masking costs, relative to parsing the same objects."""

from functools import partial
from statistics import median

import pytest

from tests.bench.table import SizeTable, Table
from tests.support.documents import instance, output, remote_state, resource, state
from tests.support.measuring import Clock, cpu_milliseconds, sizes
from tests.support.readers import marks
from tests.support.writing import put

pytestmark = pytest.mark.bench

_MASKED = "select count(*) from kl.resources where state_id = %(id)s and attributes ? 'x'"
_PARSED = "select count(*) from kl_internal.objects where state_id = %(id)s and body::jsonb ? 'x'"
_VALUES = {f"field{n}": f"value {n}" for n in range(40)} | {
    "token": "another secret",
    "password": "correct horse",
    "url": "pg://u:correct horse@db",
}


def test_masking(server):
    table = SizeTable("masked / parsed")
    for size in sizes(1_000, larger=[10_000]):
        for kind, marked in {"public": (), "marked": ("token",), "copied": ("password",)}.items():
            one = instance(_VALUES, sensitive_attributes=marks(*marked))
            many = resource("a", *(one | {"index_key": key} for key in range(size)))
            put(server.database, f"{kind}{size}", state(1, many))
            [[state_id]] = server.rows("select kl.state_id(%(name)s)", name=f"{kind}{size}")
            clock = Clock()
            for query in (_MASKED, _PARSED) * 3:
                clock.time(query, partial(server.rows, query, id=state_id))
            table.add(size, {kind: clock.medians[_MASKED] / clock.medians[_PARSED]})
    table.show()


@pytest.fixture
def database(newest_cluster):
    with newest_cluster.clone() as clone:
        yield clone


@pytest.mark.parametrize("readers", sizes(20, larger=[200]))
def test_a_new_secret_in_every_object_of_many_readers(database, readers):
    values = {f"field{n}": f"value {n}" for n in range(20)} | {"env": [{"user": "everywhere"}]}
    blocks = [resource(f"r{no}", instance(values | {"id": str(no)})) for no in range(300)]
    for no in range(readers):
        put(database, f"reader{no}", state(1, remote_state("hub"), *blocks))
    # A schema makes the value a secret, so that the work runs in a session of this test.
    login = {"user": "everywhere"}
    put(
        database,
        "hub",
        state(1, resource("a", instance(login)), outputs={"o": output(login, sensitive=True)}),
    )
    schemas = (
        """{"terraform_data": {"block": {"attributes": [{"name": "user", "sensitive": true}]}}}"""
    )
    with database.connect("postgres") as conn:
        conn.execute("analyze")
        conn.execute("set max_parallel_workers_per_gather = 0")
        parse = "select count(kl_internal.projected(body)) from kl_internal.objects"
        parsing = median(cpu_milliseconds(conn, parse) for _ in range(5))
        marking = cpu_milliseconds(
            conn,
            f"select kl.cache_provider_schema('a/b/c', '1', '{{}}', '{schemas}', p_state => 'hub')",
        )
        masked = (
            "select from kl.resources where state_name = 'reader7'"
            " and attributes #>> '{env,0,user}' = '(sensitive value)'"
        )
        assert conn.execute(masked).rowcount == len(blocks)
    table = Table()
    table.note(f"a new secret in {readers * len(blocks):,} objects, CPU ms", marking)
    # Most of the time goes to kl_internal.mark_objects.
    table.ratio("the same / parsing them, CPU", marking / parsing, 14.6)
    table.show()
