"""Everyday requests do no needless work in the database."""

import asyncio
import json
import sys

import pytest

from pyengine import db, statefile
from pyengine.store import states
from pyengine.store.places import Places
from tests.support.servers.writing import put
from tests.support.states.documents import encoded, instance, output, resource, state
from tests.support.states.equality import canonical
from tests.support.states.readers import marks

pytestmark = pytest.mark.variant


class Counting(db.SingleSession):
    transactions = 0

    def transaction(self, *arguments, **options):
        self.transactions += 1
        return super().transaction(*arguments, **options)


def download(database, name, *, has_replica=False):
    """Return the document, and the number of transactions on the primary and on the replica."""

    async def read():
        primary, replica = (Counting(database.conninfo(), "test") for _ in range(2))
        async with primary, replica:
            pieces = states.read_state(
                Places(primary), db.Caller(), name, replica=replica if has_replica else None
            )
            body = b"".join([piece async for piece in pieces])
        return body.decode(), primary.transactions, replica.transactions

    return asyncio.run(read())


def document(objects):
    return state(1, *(resource(f"r{no}") for no in range(objects)))


@pytest.mark.parametrize(("objects", "transactions"), [(0, 1), (9, 1), (10, 2), (11, 2), (25, 3)])
def test_a_download_takes_one_transaction_for_each_page(
    backend, monkeypatch, objects, transactions
):
    monkeypatch.setattr(states, "_PAGE_OBJECTS", 10)
    backend.post(document(objects)).raise_for_status()
    body, on_primary, _ = download(backend.server.database, backend.name)
    assert canonical(body) == canonical(json.dumps(document(objects)))
    assert on_primary == transactions


@pytest.mark.skipif(sys.platform != "linux", reason="psycopg traces only on Linux")
def test_a_transaction_begins_in_one_round_trip(service, tmp_path):
    async def trace_a_transaction(file):
        async with db.Database(service.database.conninfo(), max_size=1) as pool:
            async with pool.connection() as conn:
                conn.pgconn.trace(file.fileno())
            async with pool.transaction(db.Caller(actor="ann")):
                conn.pgconn.untrace()

    with (tmp_path / "trace").open("w") as file:
        asyncio.run(trace_a_transaction(file))
    assert (tmp_path / "trace").read_text().count("ReadyForQuery") == 1


def test_a_first_page_of_only_outputs(backend, monkeypatch):
    monkeypatch.setattr(states, "_PAGE_OBJECTS", 2)
    sent = document(3) | {"outputs": {name: output(name) for name in "abc"}}
    backend.post(sent).raise_for_status()
    body, _, _ = download(backend.server.database, backend.name)
    assert canonical(body) == canonical(json.dumps(sent))


def test_a_replica_serves_the_objects_of_a_small_state(backend):
    backend.post(document(3)).raise_for_status()
    body, *transactions = download(backend.server.database, backend.name, has_replica=True)
    assert canonical(body) == canonical(json.dumps(document(3)))
    assert transactions == [1, 1]


def test_last_path_is_null_only_after_the_last_page(backend):
    """A client of the SQL functions may stop at null without reading that page."""
    backend.post(document(3)).raise_for_status()
    query = """
        select p.resources, p.last_path
        from kl.read_state(%(name)s) as s, kl.read_state_page(%(name)s, s.version_id, %(at)s, 9) p
    """
    ((resources, last_path),) = backend.server.as_kl_server(query, name=backend.name, at="")
    assert len(json.loads(f"[{resources}]")) == 3
    assert last_path is not None
    assert backend.server.as_kl_server(query, name=backend.name, at=last_path) == [(None, None)]


def test_an_upload_stages_only_what_its_new_objects_need(newest_cluster):
    def made(name, needs, secret):
        attributes = {"id": name, secret: "walnut"}
        one = instance(attributes, dependencies=[needs], sensitive_attributes=marks(secret))
        return resource(name, one)

    kept = [made(f"r{no}", f"terraform_data.base{no}", "password") for no in range(5)]
    second = state(2, *kept, made("new", "terraform_data.r0", "token"))
    objects = statefile.split(encoded(second)).objects
    staged = """
        select (select count(*) from kl_internal.staged_blocks),
            (select count(*) from kl_internal.staged_lists),
            (select count(*) from kl_internal.staged_objects)
    """

    async def count_staged(database):
        async with (
            db.SingleSession(database.conninfo("postgres"), "test") as session,
            session.connection() as conn,
            conn.transaction(force_rollback=True),
        ):
            await states.stage_objects(conn, objects, [objects.rows[-1].digest])
            return await db.fetch_one(conn, staged)

    with newest_cluster.clone() as database:
        assert asyncio.run(count_staged(database)) == (1, 2, 1)  # a dependency list, and marks
        put(database, "app", state(1, *kept), second)
        assert canonical(download(database, "app")[0]) == canonical(json.dumps(second))
        with database.connect("kl_query") as analyst:
            shown = analyst.execute("select attributes::text from kl.resources").fetchall()
    assert len(shown) == 6
    assert "walnut" not in str(shown)
