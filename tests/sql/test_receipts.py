"""Receipts match the current objects, and stay private and bounded."""

import json

import psycopg
import pytest

from tests.support.servers.writing import put
from tests.support.states.documents import instance, resource, state

RECEIPTS = [
    {"address": "t.a", "digest": "own", "reads": ["t.a "]},
    {"address": "t.b", "digest": "id", "reads": ["t.b ", "t.a id"]},
    {"address": "t.c", "digest": "all", "reads": ["t.c ", "t.a *"]},
]


@pytest.fixture
def backend(each_service):
    made = each_service.backend()
    _write(made, 1, {"id": "1", "tag": "x"})
    assert _record(made, RECEIPTS)
    return made


def _write(backend, serial, attributes):
    assert backend.post(state(serial, resource("a", instance(attributes), type="t"))).is_success


def _record(backend, receipts):
    return backend.server.call(
        "record_receipts", state=backend.name, version_no=1, receipts=receipts
    )


def _unmatched(backend, digests=("own", "id", "all")):
    rows = backend.server.call("unmatched_receipts", state=backend.name, digests=digests)
    return {digests[row["no"] - 1]: row["reason"] for row in rows}


def test_only_what_a_block_reads_counts(backend):
    assert _unmatched(backend, ["own", "id", "all", "other"]) == {"other": "input"}
    _write(backend, 2, {"id": "1", "tag": "y"})
    assert not _record(backend, RECEIPTS)  # planned at an older version
    assert _unmatched(backend) == {"own": "state", "all": "reads"}
    _write(backend, 3, {"id": "2", "tag": "\0"})
    assert _unmatched(backend) == {"own": "state", "id": "reads", "all": "reads"}


def test_receipts_expire_and_are_bounded(backend):
    mine = "where state_id = kl.state_id(%(name)s)"
    expire = f"update kl_internal.receipts set expires_at = now() {mine} returning 1"
    backend.server.rows(expire, name=backend.name)
    assert list(_unmatched(backend).values()) == ["input"] * 3
    _record(backend, [RECEIPTS[0] | {"digest": str(number)} for number in range(40)])
    count = f"select count(*) from kl_internal.receipts {mine}"
    assert backend.server.rows(count, name=backend.name) == [(16,)]


def test_analysts_cannot_use_them_and_readers_cannot_write_them(backend):
    database = backend.server.database
    with database.connect("kl_query") as conn, pytest.raises(psycopg.errors.InsufficientPrivilege):
        conn.execute("select kl.unmatched_receipts(%s, '{own}')", (backend.name,))
    ((token,),) = backend.server.rows("select token from kl.create_token('r', '{state:read}')")
    with database.connect("kl_server") as conn:
        conn.execute("select set_config('kl.token', %s, false)", (token,))
        assert not conn.execute(
            "select kl.unmatched_receipts(%s, '{own}')", (backend.name,)
        ).fetchall()
        with pytest.raises(psycopg.Error, match="state:write"):
            conn.execute("select kl.record_receipts(%s, 1, '[]')", (backend.name,))


def test_a_slice_that_changed_after_its_plan_cannot_be_narrowed(backend):
    place = {"state": backend.name, "slice": "run-1"}
    backend.server.call("create_slice", **place, writes=["t.a", "t.b"], permanent=False)
    _write(backend, 2, {"id": "2"})
    assert backend.server.call("narrow_slice", **place, writes=["t.b"], reads=[]) is False


def test_the_destroyed_blocks_of_a_plan_cannot_be_changed(backend):
    place = {"state": backend.name, "slice": "run-1"}
    backend.server.call("create_slice", **place, writes=["t.a"], permanent=False)
    for _ in range(2):  # the first response may have been lost
        backend.server.call("record_destroyed", **place, blocks=["t.a"])
    for blocks in ([], None):
        with pytest.raises(psycopg.Error, match="once"):
            backend.server.as_kl_server(
                "select kl.record_destroyed(%(state)s, %(slice)s, %(blocks)s)",
                **place,
                blocks=blocks,
            )


def test_a_repeated_narrowing_discards_the_plan(backend):
    place = {"state": backend.name, "slice": "run-1"}
    backend.server.call("create_slice", **place, writes=["t.a", "t.b"], permanent=False)
    results = [backend.server.call("narrow_slice", **place, writes=["t.b"], reads=[]) for _ in "12"]
    assert results == [True, False]


@pytest.mark.costly
def test_the_receipts_of_a_second_large_state_take_linear_work(newest_cluster):
    """The statistics then know only the first state."""
    reads = """
        select sum(pg_stat_get_xact_tuples_returned(i.indexrelid))
        from pg_index as i where i.indrelid = 'kl_internal.receipts'::regclass
    """
    with newest_cluster.clone() as database, database.connect("postgres") as conn:
        for name, size in (("a", 5_000), ("b", 10_000)):
            put(database, name, state(1, resource("a")))
            conn.execute("analyze")
            receipts = [{"address": f"a.r{n}", "digest": str(n), "reads": []} for n in range(size)]
            with conn.transaction():
                conn.execute("select kl.record_receipts(%s, 1, %s)", [name, json.dumps(receipts)])
                [(rows,)] = conn.execute(reads)
            assert rows < 10 * size
