"""kl.activity and kl.list_activity: the changes of all states."""

import secrets
import uuid

import pytest

from tests.support.servers.guarded import Guarded
from tests.support.servers.placing import move_environment, run_kld
from tests.support.servers.service import running_server
from tests.support.states.activity import apply, refresh, save, set_time
from tests.support.states.documents import ENCRYPTED, instance, lock_info, resource, state

pytestmark = pytest.mark.variant

COUNTS = ("added", "changed", "removed", "changed_outputs")
SHARED = ("version_no", "created_at", "source", "person", "token_name", "run_id", *COUNTS)


@pytest.fixture
def service(service):
    """The server without the states of earlier tests, which every list would have."""
    service.superuser.execute(
        "select pg_advisory_xact_lock(kl_internal.filler_key(id)) from kl_internal.states;"
        " select kl_internal.delete_states(id) from kl_internal.environments"
    )
    return service


def listed(server, *columns, **arguments):
    rows = server.call("list_activity", **arguments)
    return [tuple(row[column] for column in columns) for row in rows]


def after(row):
    """Return the arguments for the page that follows a row."""
    return {
        "until": row["created_at"],
        "until_state_id": row["state_id"],
        "until_version_no": row["version_no"],
    }


def in_pages(server, **arguments):
    rows = []
    while page := server.call(
        "list_activity", limit=2, **arguments | (after(rows[-1]) if rows else {})
    ):
        rows += page
    return [(row["short_name"], row["version_no"]) for row in rows]


def test_a_row_is_a_change_of_the_history(each_service):
    backend = each_service.backend(f"{uuid.uuid4()}/app")
    backend.post(state(1, resource("a")), source="import").raise_for_status()
    refresh(backend)
    apply(backend, "ann@laptop", "a b", "a b c", "b c d")
    refresh(backend, resource("b", instance({"id": "drifted"})))
    each_service.call(
        "remove_resources", state=backend.name, addresses=["terraform_data.c"], apply=True
    )
    each_service.call("rollback_state", state=backend.name, to="v6", apply=True)
    history = each_service.call("state_history", state=backend.name)
    refresh(backend)

    assert listed(each_service, "version_no", "source", "saves", *COUNTS, prefix=backend.name) == [
        (8, "rollback", 1, 1, 0, 0, 0),
        (7, "remove", 1, 0, 0, 1, 0),
        (6, "refresh", 1, 0, 1, 0, 0),
        (5, "apply", 3, 3, 0, 1, 0),
        (1, "import", 1, 1, 0, 0, 0),
    ]
    assert listed(each_service, *SHARED, prefix=backend.name) == [
        tuple(row[column] for column in SHARED) for row in history
    ]
    assert backend.rows(
        "select * from kl.activity where state_name = %(name)s order by version_no desc"
    ) == backend.rows("select * from kl.list_activity(%(name)s)")


def test_a_row_has_the_first_addresses_of_its_change(each_service):
    backend = each_service.backend(f"{uuid.uuid4()}/app")
    save(backend, "e", "d", "c", "b", "a")
    apply(backend, "ann", "a b c d e temporary", "a b c d f")
    outputs = {"id": {"value": "1", "type": "string"}}
    backend.post(state(4, *map(resource, "abcd"), outputs=outputs)).raise_for_status()
    assert listed(each_service, "first_addresses", prefix=backend.name) == [
        (["terraform_data.f", "output.id"],),
        (["terraform_data.e", "terraform_data.f"],),
        (["terraform_data.a", "terraform_data.b", "terraform_data.c"],),
    ]


def test_parallel_runs_count_only_their_own_objects(service, backend):
    save(backend, "a", "b")
    left, right = backend.slice("l", "terraform_data.a"), backend.slice("r", "terraform_data.b")
    left.lock(lock_info("left")).raise_for_status()
    right.lock(lock_info("right")).raise_for_status()
    for number, (part, lock_id) in enumerate([(left, "left"), (right, "right"), (left, "left")]):
        document = part.get().json()
        document["serial"] += 1
        document["resources"][0]["instances"][0]["attributes"]["id"] = str(number)
        part.post(document, lock_id).raise_for_status()
    assert listed(service, "version_no", "saves", "changed", limit=2) == [(4, 2, 1), (3, 1, 1)]
    assert listed(service, "first_addresses", limit=2) == [
        (["terraform_data.a"],),
        (["terraform_data.b"],),
    ]


@pytest.mark.parametrize("prefix", ["", "team/"])
def test_pages_have_each_row_once_even_if_the_times_are_equal(service, prefix):
    for name in ("team/a", "team/b", "team_c"):
        for resources in ("a", "a b", "b"):
            apply(service.backend(name), "ann", resources)
    set_time(service, "team", "2026-07-01 12:00+00")
    apply(service.backend("team/a"), "bob", "c", "d")
    whole = listed(service, "short_name", "version_no", prefix=prefix)
    assert len(set(whole)) == (7 if prefix else 10)
    assert in_pages(service, prefix=prefix) == whole
    assert in_pages(service, prefix=prefix, author="ann") == whole[1:]
    assert in_pages(service, prefix=prefix, since="2026-07-01T14:00+02") == whole
    assert in_pages(service, prefix=prefix, until="2026-07-01T14:00+02") == []


def test_a_running_apply_keeps_its_place_between_pages(service, backend):
    backend.lock(lock_info("slow")).raise_for_status()
    save(backend, "a", lock_id="slow")
    save(service.backend(), "a")
    (first,) = service.call("list_activity", limit=1)
    save(backend, "a", "b", lock_id="slow")
    second = listed(service, "state_name", "version_no", as_of=first["created_at"], **after(first))
    assert second == [(backend.name, 1)]
    assert listed(service, "version_no", "added", prefix=backend.name, limit=1) == [(2, 2)]


def test_deleted_pruned_and_encrypted_states_keep_their_rows(service):
    reused, pruned = service.backend("reused"), service.backend("pruned")
    save(reused, "a", "b")
    reused.delete().raise_for_status()
    save(reused, "a")
    for names in ("a", "b", "c", "d"):
        save(pruned, names)
        if names == "c":
            service.call("prune_state", state="pruned", keep="0s", apply=True)
    service.backend("vault").post(ENCRYPTED).raise_for_status()
    assert listed(service, "state_name", "added", "pruned", "encrypted") == [
        ("vault", None, False, True),
        ("pruned", 1, False, False),
        ("pruned", None, False, False),
        ("pruned", None, True, False),
        ("pruned", None, True, False),
        ("reused", 1, False, False),
        ("reused", 2, False, False),
    ]
    assert listed(service, "first_addresses", prefix="vault") == [(None,)]
    assert listed(service, "first_addresses", prefix="pruned")[1:] == [(None,)] * 3
    deleted = listed(service, "state_deleted_at", prefix="reused")
    assert [time is not None for (time,) in deleted] == [False, True]
    service.call("prune_state", state="reused", keep="0s", apply=True)
    assert listed(service, "state_deleted_at", prefix="reused") == [(None,)]


def test_an_author_of_any_length_can_write_and_be_found(service, backend):
    author = secrets.token_hex(4000)
    apply(backend, author, "a")
    ((stored,),) = listed(service, "author")
    assert listed(service, "version_no", author=stored) == [(1,)]
    assert listed(service, "version_no", author=stored + "x") == []


@pytest.mark.costly
@pytest.mark.parametrize("is_placed", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_each_caller_sees_only_its_states(database, is_placed):
    run_kld(database, "workspace", "create", "acme")
    far = run_kld(database, "environment", "create", "acme", "far").strip()
    with (
        running_server(database, KL_AUTH="database") as server,
        database.cluster.empty_database() as other,
        database.connect("kl_query") as analyst,
    ):
        guarded = Guarded(server)

        def sign_in(*permissions, **limits):
            token = guarded.token(*permissions, name="ci", **limits)
            server.client.headers["Authorization"] = f"Bearer {token}"

        def names(**arguments):
            return [name for name, _ in in_pages(server, **arguments)]

        sign_in("admin")
        every = [f"{far}/pay/b", "web/a", f"{far}/web/b", "pay/a", f"{far}/pay/c"]
        for name in reversed(every):
            save(server.backend(name), "a")
        server.backend("pay/a").slice("part", "terraform_data.a")
        if is_placed:
            move_environment(database, "acme/far", other)
            assert server.rows("select count(*) from kl_internal.states") == [(2,)]
        assert names() == names(author="ci") == every
        assert listed(server, "first_addresses") == [(["terraform_data.a"],)] * len(every)
        assert names(author="nobody") == []
        assert names(prefix=f"{far}/w") == [f"{far}/web/b"]

        sign_in("state:view", state_prefix="pay/")
        assert names() == names(prefix="p") == [f"{far}/pay/b", "pay/a", f"{far}/pay/c"]
        assert names(prefix="web/") == []
        sign_in("state:view", state_prefix="web/", environment="acme/far")
        assert names() == [f"{far}/web/b"]
        sign_in("state:view", environment="default/default")
        assert names() == ["web/a", "pay/a"]
        sign_in("state:read", slice="part")
        assert server.client.post("/v1/call/list_activity", json={}).status_code == 403

        for limit, expected in [([], every), (["acme/far"], every[::2])]:
            server.rows("select kl.limit_analyst('kl_query', %(limit)s)", limit=limit)
            rows = analyst.execute("select * from activity order by created_at desc").fetchall()
            assert [row[2] for row in rows] == expected
            assert analyst.execute("select * from list_activity()").fetchall() == rows
