"""A write reads few rows per object, even if the statistics know only other states."""

import pytest

from tests.support.estates.measuring import Writer, large_body, request
from tests.support.processes.waiting import wait_for
from tests.support.servers.service import running_server
from tests.support.servers.writing import put
from tests.support.states.documents import instance, output, remote_state, resource, state
from tests.support.states.readers import marks

pytestmark = pytest.mark.costly

OBJECTS = 400
LINEAR = 200  # rows per object: about 100 at most, or 400 and more with a scan for each object
_WRITERS = (
    "select from pg_stat_activity where datname = current_database() and usename = 'kl_server'"
)
_ROWS_READ = """
    select sum(pg_stat_get_tuples_returned(oid))
    from pg_class where relnamespace = 'kl_internal'::regnamespace and relname like %s
"""


def document(serial, module="module.m", size=1, secrets=("password",)):
    def made(no):
        return instance(
            {"id": f"id-{no}", "size": size},
            sensitive_attributes=marks(*secrets),
            dependencies=[f"{module}.terraform_data.r{no // 10}"] if no else [],
        )

    return state(serial, *(resource(f"r{no}", made(no), module=module) for no in range(OBJECTS)))


@pytest.fixture(autouse=True)
def analyzed(database):
    with database.connect("postgres") as conn:
        for table in ("objects", "blocks", "dependency_sets", "drift", "state_versions"):
            conn.execute(f"alter table kl_internal.{table} set (autovacuum_enabled = off)")
        put(database, "other", document(1))
        put(database, "other", document(2, size=2), source="refresh")
        conn.execute("analyze")


def rows_read(database, relations="%"):
    database.close_warm_sessions()
    with database.connect("postgres") as conn:
        wait_for(lambda: not conn.execute(_WRITERS).fetchall())  # they report when they exit
        return conn.execute(_ROWS_READ, (relations,)).fetchone()[0]


def rows_per_object(database, body, source="http_backend"):
    before = rows_read(database)
    put(database, "new", body, source=source)
    return (rows_read(database) - before) // OBJECTS


def test_writes_to_a_new_state(database):
    rows = {
        "first upload": rows_per_object(database, document(1)),
        "new marks": rows_per_object(database, document(2, secrets=("token",))),
        "drift": rows_per_object(database, document(3, size=2), "refresh"),
        "moved module": rows_per_object(database, document(4, "module.n", size=2)),
    }
    assert all(0 < count < LINEAR for count in rows.values()), rows


def test_a_reader_whose_every_object_has_an_upstream_secret(database):
    secrets = {"leaves": output(["a public leaf"], sensitive=True)}
    put(database, "upstream", state(1, outputs={"a": output("secret-1", sensitive=True)}))
    reader = document(1, size="secret-1") | {"outputs": secrets}
    reader["resources"].append(remote_state("upstream"))
    assert rows_per_object(database, reader) < LINEAR
    with database.connect("kl_query") as conn:
        masked = "select from kl.resources where attributes ->> 'size' = '(sensitive value)'"
        assert conn.execute(masked).rowcount == OBJECTS


def test_a_later_write_analyzes_what_a_vacuum_prevented(database):
    with database.connect("postgres") as vacuum, vacuum.transaction():
        vacuum.execute("lock kl_internal.objects in share update exclusive mode")
        assert rows_per_object(database, document(1)) < LINEAR
    assert rows_per_object(database, document(2, size=2), "refresh") < LINEAR


def test_drift_is_read_by_index_even_without_nested_loops(database):
    before = rows_read(database)
    with database.connect() as conn:
        conn.execute("set enable_nestloop = off")
        assert conn.execute("select * from kl.drift").rowcount == OBJECTS
    assert (rows_read(database) - before) // OBJECTS < LINEAR


def test_a_commit_does_not_read_the_history(database):
    commits = 500
    with running_server(database) as server:
        request(server, "POST", "new", large_body(1000))
        wait_for(lambda: server.as_kl_server("select kl.fill_cache()") == [(0,)])
        writer = Writer(server, "new")
        writer.claim()
        for number in range(commits):
            writer.commit(number)
    # About 30 rows, or 250 more for each lookup that scans the history.
    assert rows_read(database, "state_versions%") // commits < 150


def test_a_download_does_not_read_the_history(database):
    for serial in range(1, 16):
        put(database, "new", document(serial, size=serial))
    for number in range(10):
        put(database, f"small{number}", state(1, resource("a", instance({"id": "a"}))))
    with database.connect("postgres") as conn:
        conn.execute("vacuum analyze")
    before = rows_read(database, "objects%")
    with database.connect() as conn:
        conn.execute(
            "select from kl.read_state('new') as s,"
            " kl.read_state_page('new', s.version_id, '', 1000)"
        )
    assert OBJECTS <= rows_read(database, "objects%") - before < 2 * OBJECTS
