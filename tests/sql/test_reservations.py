"""Apply runs and what they reserve."""

import json
from typing import Any
from uuid import uuid4

import psycopg
import pytest

from tests.support.servers.clusters import Cluster, Connection, Database
from tests.support.servers.writing import put
from tests.support.states.documents import Json, lock_info, resource, state


@pytest.fixture(scope="module")
def shared_database(cluster: Cluster) -> Any:  # noqa: ANN401 - a generator
    """A database with two states that the tests of this file share. They roll back."""
    with cluster.clone() as database:
        put(database, "s", state(7, resource("a"), resource("x", module='module.keyed["a"]')))
        put(database, "neighbor", state(1, resource("a")))
        yield database


@pytest.fixture(autouse=True)
def _begun(conn: Connection) -> None:
    """Begin the transaction: otherwise the savepoints of `call` would commit."""
    conn.execute("select 1")


def call(conn: Connection, function: str, **arguments: Any) -> Json:  # noqa: ANN401 - any JSON
    """Call a function; an error becomes its SQLSTATE."""
    try:
        with conn.transaction():
            query = "select kl.call(%s, %s)"
            row = conn.execute(query, (function, json.dumps(arguments))).fetchone()
    except psycopg.Error as exc:
        return {"error": exc.sqlstate}
    assert row is not None
    found: Json = row[0]
    return found


def begin(conn: Connection) -> str:
    """Begin a run."""
    return str(call(conn, "begin_apply_run", state="s")["id"])


def acquire(conn: Connection, run: str, *scopes: str, **members: Any) -> Json:  # noqa: ANN401
    """Reserve addresses; those that begin with "read " only for reading."""
    want = [
        {"address_glob": s.removeprefix("read "), "mode": "read" if s[:5] == "read " else "write"}
        for s in scopes
    ]
    return call(conn, "acquire_reservations", state="s", apply_id=run, want=want, **members)


def lock(conn: Connection, who: str, scope: str = "", **members: str) -> Json | None:
    """Lock as Terraform does: the state, or a new slice of one address. Return the conflict."""
    info = lock_info(who, Who=who) | members
    name = info["ID"] if scope else ""
    if scope:
        call(conn, "create_slice", state="s", slice=name, writes=[scope], permanent=False)
    return call(conn, "lock_state", state="s", slice=name, lock_info=info)


def shown(conn: Connection, holder: str, columns: str = "writes, reads") -> list[Any]:
    """Return what kl.holders shows of a lock or run."""
    query = f"select {columns} from kl.holders where lock_id = %s"
    return conn.execute(query.encode(), (holder,)).fetchall()


@pytest.mark.parametrize(
    ("one", "other", "meet"),
    [
        ("module.web", "module.web2.aws_x.y", False),
        ("aws_x.web_", "aws_x.webX", False),
        ("aws_x.y", "aws_x.y[0]", True),
        ("aws_x.y[0]", 'aws_x.y["0"]', False),
        ("aws_x.y", "data.aws_x.y", False),
        ("*", 'module.m["a"].aws_x.y', True),
        ("aws_x.y", 'module.m["a"].aws_x.y', False),
        ("module.m.*", 'module.m["a"].aws_x.y', True),
        ("module.m.aws_x.y", 'module.m["a"].aws_x.y', True),
        ("module.m.aws_x.y[1]", 'module.m["a"].aws_x.y', True),
        ("module.m.aws_x.y[1]", 'module.m["a"].aws_x.y[0]', False),
        ("module.m.aws_x.y", 'module.m["a"]', True),
        ("module.m.aws_x.y", 'module.m["a"].aws_x.z', False),
        ('module.m["a"].aws_x.y', 'module.m["b"].aws_x.y', False),
        ('module.m["a"]', 'module.m["b"]', False),
        ("module.m.module.n.aws_x.y", 'module.m["a"].module.n[0].aws_x.y', True),
        ('module.m["a"].module.n.aws_x.y', 'module.m["a"].module.n[0].aws_x.y', True),
        ('module.m["a"].module.n.aws_x.y', 'module.m["b"].module.n[0].aws_x.y', False),
        ("module.m.module.n[0]", 'module.m["a"].module.n[0].aws_x.y', True),
        ("module.keyed.terraform_data.x", 'module.keyed["a"]', True),
        ('module.keyed["b"].terraform_data.x', 'module.keyed["a"]', False),
    ],
)
def test_who_meets_whom(conn: Connection, one: str, other: str, meet: bool) -> None:
    for held, wanted in ((one, other), (other, one)):
        first, second = begin(conn), begin(conn)
        acquire(conn, first, held)
        answer = acquire(conn, second, wanted)
        assert (answer.get("error") == "reservation_conflict") == meet, answer
        for run in (first, second):
            call(conn, "release_reservations", apply_id=run)


def test_readers_share_and_writers_do_not(conn: Connection) -> None:
    first, second = begin(conn), begin(conn)
    acquire(conn, first, "read module.m")
    assert acquire(conn, second, "read *")["ok"] is True
    assert "error" in acquire(conn, second, "module.m.aws_x.y")
    assert acquire(conn, first, "read module.m", "aws_x.y")["error"] == "reservation_conflict"
    query = "select address_glob, mode from kl.resource_reservations where apply_id = %s"
    assert conn.execute(query, (first,)).fetchall() == [("module.m", "read")], "all or nothing"
    call(conn, "release_reservations", apply_id=second)
    assert acquire(conn, first, "module.m")["ok"] is True, "its own scopes are in nobody's way"


def test_a_writer_blocks_a_reader(conn: Connection) -> None:
    acquire(conn, begin(conn), "aws_x.y")
    assert acquire(conn, begin(conn), "read aws_x.y")["error"] == "reservation_conflict"
    assert acquire(conn, begin(conn), "read aws_x.z")["ok"] is True


def test_a_further_request_adds_to_the_reservation(conn: Connection) -> None:
    run = begin(conn)
    acquire(conn, run, "t.a", "read t.b")
    acquire(conn, run, "t.c", "read t.d")
    assert shown(conn, run) == [(["t.a", "t.c"], ["t.b", "t.d"])]


def test_the_addresses_of_a_request_do_not_combine(conn: Connection) -> None:
    acquire(conn, begin(conn), "module.m[0].t.a", "module.n[0].t.b")
    assert acquire(conn, begin(conn), "module.m.t.b")["ok"] is True


def test_a_conflict_lists_only_the_overlapping_addresses(conn: Connection) -> None:
    acquire(conn, begin(conn), "t.a", "t.b", "read t.c", "read t.d")
    conflicts = acquire(conn, begin(conn), "t.b", "t.d")["conflicts"]
    assert [conflict["address_glob"] for conflict in conflicts] == ["t.b", "t.d"]


def test_a_rejected_run_is_queued_only_on_request(conn: Connection) -> None:
    acquire(conn, begin(conn), "t.a")
    run = begin(conn)
    acquire(conn, run, "t.a")
    assert shown(conn, run) == []
    assert call(conn, "apply_run_status", apply_id=run)["status"] == "running"


def test_a_place_in_the_queue_is_no_reservation(conn: Connection) -> None:
    acquire(conn, begin(conn), "t.a")
    run = begin(conn)
    acquire(conn, run, "t.a", "read t.b", queue=True)
    assert call(conn, "renew_reservations", apply_id=run) == {"error": "KL305"}
    acquire(conn, run, "t.c", "read t.d")
    assert shown(conn, run) == [(["t.c"], ["t.d"])]


def test_a_lock_that_was_queued_does_not_expire(conn: Connection) -> None:
    lock(conn, "ann")
    assert lock(conn, "bob")
    call(conn, "unlock_state", state="s", lock_id="ann")
    assert lock(conn, "bob") is None
    assert shown(conn, "bob", "expires_at") == [(None,)]


@pytest.mark.parametrize(
    ("operation", "who", "scope", "is_blocked"),
    [
        ("OperationTypeApply", "carol", "t.b", True),
        ("OperationTypeApply", "bob", "t.b", False),
        ("OperationTypeApply", "carol", "", False),
        ("OperationTypePlan", "carol", "t.b", True),
    ],
)
def test_a_queued_lock_blocks_only_requests_that_could_starve_it(
    owner_conn: Connection, operation: str, who: str, scope: str, is_blocked: bool
) -> None:
    lock(owner_conn, "ann")
    assert lock(owner_conn, "bob", Operation=operation)
    # A plan keeps its place for only three seconds, which a busy machine could exceed.
    owner_conn.execute("update kl_internal.reservations set expires_at = now() + '1 hour'")
    call(owner_conn, "unlock_state", state="s", lock_id="ann")
    assert bool(lock(owner_conn, who, scope, ID="later")) == is_blocked


def test_a_queued_lock_does_not_stop_a_brief_write(conn: Connection) -> None:
    lock(conn, "ann")
    assert lock(conn, "bob")
    call(conn, "unlock_state", state="s", lock_id="ann")
    call(conn, "delete_state", state="s")
    assert conn.execute("select state_name from kl.states").fetchall() == [("neighbor",)]


def test_an_unknown_lock_id_is_an_error_only_while_that_slice_is_locked(conn: Connection) -> None:
    call(conn, "lock_state", state="neighbor", lock_info=lock_info("carol"))
    lock(conn, "ann", "t.a")
    assert lock(conn, "bob")
    assert not call(conn, "unlock_state", state="s", lock_id="unknown")
    assert call(conn, "unlock_state", state="s", slice="ann", lock_id="unknown") == {
        "error": "KL304"
    }


def test_a_lock_needs_an_id_and_a_repeat_may_be_refused(conn: Connection) -> None:
    assert lock(conn, "ann", ID="") == {"error": "KL001"}
    lock(conn, "ann")
    repeat = {"state": "s", "lock_info": lock_info("ann"), "repeatable": False}
    assert call(conn, "lock_state", **repeat) == {"error": "KL001"}


def test_the_event_of_a_lock_prefers_the_actor_of_the_request(conn: Connection) -> None:
    conn.execute("select set_config('kl.actor', 'pipeline', true)")
    lock(conn, "ann")
    actors = conn.execute("select actor from kl.events where kind = 'lock'").fetchall()
    assert actors == [("pipeline",)]


def test_a_lock_of_another_state_may_have_the_id_of_a_run(conn: Connection) -> None:
    run = begin(conn)
    call(conn, "lock_state", state="neighbor", lock_info=lock_info(run))
    assert acquire(conn, run, "t.a")["expires_at"] is not None
    assert call(conn, "renew_reservations", apply_id=run)["ok"] is True
    call(conn, "release_reservations", apply_id=run)
    assert shown(conn, run, "state_name, expires_at") == [("neighbor", None)]


def test_a_mode_is_read_or_write(conn: Connection) -> None:
    want = [{"address_glob": "t.a", "mode": "exclusive"}]
    answer = call(conn, "acquire_reservations", state="s", apply_id=begin(conn), want=want)
    assert answer == {"error": "KL001"}


@pytest.mark.parametrize("glob", ["aws_x.*", "aws_x.y.*", "aws_x.y*"])
def test_only_a_module_takes_a_wildcard(conn: Connection, glob: str) -> None:
    assert acquire(conn, begin(conn), glob) == {"error": "KL001"}


def test_a_renewal_extends_the_lease(conn: Connection) -> None:
    run = begin(conn)
    acquire(conn, run, "aws_x.y", lease_seconds=600)
    call(conn, "renew_reservations", apply_id=run, lease_seconds=7200)
    query = "select expires_at > now() + '1 hour' from kl.resource_reservations where apply_id = %s"
    assert conn.execute(query, (run,)).fetchall() == [(True,)]


def test_a_lease_belongs_to_one_run(conn: Connection) -> None:
    brief, lasting = begin(conn), begin(conn)
    acquire(conn, brief, "t.a")
    acquire(conn, lasting, "t.b")
    call(conn, "renew_reservations", apply_id=brief, lease_seconds=0.000001)
    call(conn, "lock_state", state="neighbor", lock_info=lock_info("ann"))
    assert acquire(conn, lasting, "t.a")["ok"] is True
    assert call(conn, "apply_run_status", apply_id=lasting)["status"] == "running"
    assert acquire(conn, brief, "t.c") == {"error": "KL306"}


def test_a_lease_ends(conn: Connection) -> None:
    run = begin(conn)
    acquire(conn, run, "module.m", lease_seconds=0.000001)
    assert call(conn, "renew_reservations", apply_id=run) == {"error": "KL305"}
    assert acquire(conn, begin(conn), "*")["ok"] is True
    assert call(conn, "apply_run_status", apply_id=run)["status"] == "expired"
    for function, members in (
        ("acquire_native_lock", {"state": "s"}),
        ("finish_apply_run", {"status": "failed"}),
        ("abort_apply_run", {}),
    ):
        assert call(conn, function, apply_id=run, **members) == {"error": "KL306"}
    for seconds in (0, -1, 86401):
        assert acquire(conn, begin(conn), "aws_x.z", lease_seconds=seconds) == {"error": "KL001"}


def test_acquiring_more_never_shortens_a_lease(conn: Connection) -> None:
    run = begin(conn)
    first = acquire(conn, run, "aws_x.y", lease_seconds=3600)
    assert acquire(conn, run, "aws_x.z", lease_seconds=1)["expires_at"] == first["expires_at"]
    shorter = call(conn, "renew_reservations", apply_id=run, lease_seconds=60)
    assert shorter["expires_at"] < first["expires_at"]


def test_a_run_ends_once(conn: Connection) -> None:
    run = begin(conn)
    acquire(conn, run, "*")
    ended = call(conn, "finish_apply_run", apply_id=run, status="failed", error="no")
    assert (ended["status"], ended["error_summary"]) == ("failed", "no")
    assert call(conn, "finish_apply_run", apply_id=run, status="failed") == ended
    assert call(conn, "abort_apply_run", apply_id=run) == {"error": "KL306"}
    assert acquire(conn, begin(conn), "*")["ok"] is True
    assert call(conn, "apply_run_status", apply_id=str(uuid4())) == {"error": "KL204"}
    assert call(conn, "begin_apply_run", state="typo") == {"error": "KL201"}


def test_a_run_belongs_to_who_began_it(conn: Connection) -> None:
    def act(token: str, auth: str = "database") -> None:
        conn.execute(
            "select set_config('kl.auth', %s, true), set_config('kl.token', %s, true)",
            (auth, token),
        )

    act("", "open")
    tokens = {
        name: call(conn, "create_token", name=name, permissions=permissions)[0]["token"]  # type: ignore[index]
        for name, permissions in (
            ("ann", ["state:read", "state:write"]),
            ("bob", ["state:read", "state:write"]),
            ("root", ["admin"]),
        )
    }
    act(tokens["ann"])
    run = begin(conn)
    acquire(conn, run, "*")
    for name in ("bob", "root"):
        act(tokens[name])
        assert call(conn, "apply_run_status", apply_id=run)["status"] == "running"
        assert acquire(conn, run, "aws_x.y") == {"error": "KL102"}
        assert call(conn, "release_reservations", apply_id=run) == {"error": "KL102"}
    act(tokens["bob"])
    assert call(conn, "abort_apply_run", apply_id=run) == {"error": "KL102"}
    act(tokens["root"])
    assert call(conn, "abort_apply_run", apply_id=run)["status"] == "aborted"


def test_analysts_see_reservations_and_cannot_reserve(
    shared_database: Database, analyst_conn: Connection
) -> None:
    with shared_database.connect() as server:
        run = begin(server)
        acquire(server, run, 'module.m["a"].aws_x.y', "read aws_x.z")
        query = "select address_glob, mode from kl.resource_reservations order by 1"
        expected = [("aws_x.z", "read"), ('module.m["a"].aws_x.y', "write")]
        assert analyst_conn.execute(query).fetchall() == expected
        assert analyst_conn.execute("select kind from kl.state_locks").fetchall() == [("native",)]
        assert call(analyst_conn, "release_reservations", apply_id=run)["error"] == "42501"
        call(server, "abort_apply_run", apply_id=run)
