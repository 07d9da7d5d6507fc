"""What an unmodified Terraform meets: locks, retries, serials. See docs/reference/http-api.md."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.servers.service import Backend
from tests.support.states.documents import (
    LINEAGE,
    OTHER_LINEAGE,
    Json,
    encoded,
    instance,
    lock_info,
    resource,
    state,
)
from tests.support.states.equality import canonical

A = lock_info("11111111-2222-3333-4444-555555555555")
B = lock_info("66666666-7777-8888-9999-000000000000", Who="bob@laptop")
FIRST = state(3, resource("a"))
CHANGED = resource("a", instance({"id": "changed"}))


@pytest.fixture
def written(backend: Backend) -> Backend:
    """A state with one version of serial 3."""
    assert backend.post(FIRST).status_code == 200
    return backend


def test_a_state_that_was_only_locked_does_not_exist(backend: Backend) -> None:
    assert backend.get().json()["error"] == "state_not_found"
    assert backend.lock(A).status_code == 200
    assert backend.get().status_code == 404
    assert backend.unlock(A).status_code == 200
    assert backend.delete().status_code == 404


@pytest.mark.parametrize("path", ["/v1/state/x", "/v1/states", "/states/x"])
def test_a_mistyped_url_never_looks_like_an_empty_state(backend: Backend, path: str) -> None:
    answer = backend.request("GET", path)
    assert answer.status_code == 400
    assert "/v1/states/NAME" in answer.json()["message"]


def test_a_lock_address_is_not_a_state(backend: Backend) -> None:
    answer = backend.request("GET", f"{backend.path}/lock?a=1")
    assert answer.status_code == 400
    assert answer.json()["message"].endswith(f"the state is at /v1/states/{backend.name}")


def test_environments_and_slices_that_do_not_exist_are_errors(written: Backend) -> None:
    assert written.server.backend("ws_x/env_y/prod").get().status_code == 400
    for method in ("GET", "POST", "LOCK"):
        answer = written.slice("netwrok").request(method, content=b'{"version":4,"ID":"a"}')
        assert (answer.status_code, answer.json()["error"]) == (400, "slice_not_found")


def test_the_same_lock_again_is_a_retry(backend: Backend) -> None:
    assert [backend.lock(A).status_code for _ in range(3)] == [200, 200, 200]
    assert [kind for kind, _ in backend.events()] == ["lock"]
    assert backend.unlock(A).status_code == 200


def test_a_conflict_shows_the_lock_info_of_the_holder(written: Backend) -> None:
    info = A | {"Future": {"n": [1, None]}, "Info": 'é\u2028"\\'}
    assert written.lock(info).status_code == 200
    for answer in (written.lock(B), written.post(state(4)), written.delete()):
        assert answer.status_code == 423
        assert {k: answer.json()[k] for k in info} == info
    for answer in (written.post(state(4), B["ID"]), written.unlock(B)):
        assert (answer.status_code, answer.json()["error"]) == (409, "lock_mismatch")
        assert {k: answer.json()[k] for k in info} == info
    assert written.versions() == 1


@pytest.mark.parametrize(
    "odd", [{}, {"Operation": {"a": 1}, "Who": 5, "Created": "", "Info": None}]
)
def test_terraform_can_read_the_conflict_whatever_the_holder_sent(
    written: Backend, odd: Json
) -> None:
    assert written.lock({"ID": "x"} | odd).status_code == 200
    body = written.lock(B).json()
    assert abs(datetime.now(UTC) - datetime.fromisoformat(body["Created"])) < timedelta(hours=1)
    assert all(
        isinstance(body[k], str) for k in ("ID", "Operation", "Who", "Info", "Version", "Path")
    )


def test_several_people_can_plan_but_not_while_somebody_applies(written: Backend) -> None:
    plan_a, plan_b = (info | {"Operation": "OperationTypePlan"} for info in (A, B))
    assert written.lock(plan_a).status_code == written.lock(plan_b).status_code == 200
    assert written.lock(lock_info("c")).status_code == 423
    assert written.unlock(plan_a).status_code == written.unlock(plan_b).status_code == 200
    assert written.lock(lock_info("c")).status_code == 200
    assert written.lock(plan_a).status_code == 423


def test_an_apply_records_who_made_it(written: Backend) -> None:
    written.lock(A)
    assert written.post(state(4, CHANGED), A["ID"]).json()["outcome"] == "written"
    assert written.post(state(5, resource("b")), A["ID"]).status_code == 200
    query = (
        "select v.source, v.operation, v.actor, v.run_id from kl.state_versions as v"
        " where v.state_name = %(name)s order by v.version_no"
    )
    first, *changes = written.server.as_kl_server(query, name=written.name)
    assert first[:2] == ("http_backend", None)
    assert changes == [("apply", "OperationTypeApply", "ann@ci-1", A["ID"])] * 2


def test_a_writer_whose_lock_was_taken_away_is_refused(written: Backend) -> None:
    written.lock(A)
    written.server.call("force_unlock", state=written.name)
    answer = written.post(state(4, CHANGED), A["ID"])
    assert (answer.status_code, answer.json()["error"]) == (409, "lock_mismatch")
    assert written.versions() == 1


@pytest.mark.parametrize("lock_id", [None, A["ID"]])
def test_a_retry_makes_no_second_version(written: Backend, lock_id: str | None) -> None:
    if lock_id:
        written.lock(A)
    other_spelling = b"  " + encoded(FIRST).replace(b'"id": "a"', b'"id":  "a"')
    for body in (encoded(FIRST), other_spelling):
        answer = written.post(body, lock_id)
        assert (answer.status_code, answer.json()["outcome"]) == (200, "unchanged")
        assert answer.json()["serial"] == 3
    assert written.versions() == 1


@pytest.mark.parametrize("change", ["attributes", "outputs", "checks", "terraform", "unknown"])
def test_the_same_serial_with_another_content_is_refused(written: Backend, change: str) -> None:
    other = {
        "attributes": state(3, CHANGED),
        "outputs": FIRST | {"outputs": {"o": {"value": 1, "type": "number"}}},
        "checks": FIRST | {"check_results": [{"config_addr": "check.a", "status": "pass"}]},
        "terraform": FIRST | {"terraform_version": "1.12.0"},
        "unknown": FIRST | {"x": 1},
    }[change]
    answer = written.post(other)
    assert (answer.status_code, answer.json()["error"]) == (409, "state_serial_conflict")
    assert canonical(written.get().content) == canonical(encoded(FIRST))


@pytest.mark.parametrize("operation", [None, "OperationTypeApply", "state-mv", "taint"])
def test_a_serial_that_does_not_rise_is_refused(written: Backend, operation: str | None) -> None:
    lock_id = None
    if operation is not None:
        lock_id = A["ID"]
        written.lock(A | {"Operation": operation})
    for serial in (0, 2, 3):
        answer = written.post(state(serial, CHANGED), lock_id)
        assert (answer.status_code, answer.json()["error"]) == (409, "state_serial_conflict")
        assert answer.json()["details"]["current_serial"] == 3
        assert f"serial {serial}" in answer.json()["message"]
    assert written.post(state(3, CHANGED), lock_id, force="true").status_code == 200


def test_another_lineage_is_refused_under_a_lock(written: Backend) -> None:
    written.lock(A)
    answer = written.post(state(9, lineage=OTHER_LINEAGE), A["ID"])
    assert (answer.status_code, answer.json()["error"]) == (409, "state_serial_conflict")
    assert LINEAGE in answer.json()["message"]
    assert OTHER_LINEAGE in answer.json()["message"]


def test_without_any_lock_another_lineage_can_only_be_forced(written: Backend) -> None:
    # Terraform's force flag is not on the wire, but only it makes Terraform send this.
    assert written.post(state(1, lineage=OTHER_LINEAGE)).status_code == 200
    assert written.events()[-1][0] == "forced_write"


def test_a_forced_write_is_accepted_with_an_event(written: Backend) -> None:
    written.lock(A | {"Operation": "state-push"})
    for document in (state(3, CHANGED), state(1), state(1, lineage=OTHER_LINEAGE)):
        assert written.post(document, A["ID"]).json()["outcome"] == "written"
        assert canonical(written.get().content) == canonical(encoded(document))
    forced = [detail for kind, detail in written.events() if kind == "forced_write"]
    assert [(e["current_serial"], e["serial"]) for e in forced] == [(3, 3), (3, 1), (1, 1)]
    assert forced[-1]["current_lineage"] == LINEAGE


def test_serials_are_never_renumbered(written: Backend) -> None:
    assert written.post(state(2**64 - 1, CHANGED)).status_code == 200
    assert written.get().json()["serial"] == 2**64 - 1


def test_unlock_answers_200_if_nothing_is_held(written: Backend) -> None:
    written.lock(A)
    assert [written.unlock(A).status_code for _ in range(2)] == [200, 200]
    assert written.unlock(None).status_code == 200
    assert [kind for kind, _ in written.events()] == ["lock", "unlock"]


@pytest.mark.parametrize("target", ["written", "unwritten", "deleted", "slice"])
def test_a_repeated_unlock_succeeds_and_releases_nothing(backend: Backend, target: str) -> None:
    if target != "unwritten":
        backend.post(FIRST)
    if target == "slice":
        backend = backend.slice("a", "terraform_data.a")
    assert backend.lock(A).status_code == backend.unlock(A).status_code == 200
    if target == "deleted":
        assert backend.delete().status_code == 200
    assert backend.lock(B).status_code == 200
    assert backend.unlock(A).status_code == 200
    assert backend.lock(lock_info("third")).json()["ID"] == B["ID"]
    assert backend.unlock(lock_info("third")).status_code == 409
    assert backend.post(state(9), A["ID"]).status_code == 409


def test_an_unlock_repeats_only_a_release_of_its_own(written: Backend) -> None:
    for other in (written.server.backend(), written.slice("a", "terraform_data.a")):
        assert other.lock(A).status_code == other.unlock(A).status_code == 200
    written.server.call("delete_slice", state=written.name, slice="a")
    assert written.lock(A).status_code == 200
    written.server.call("force_unlock", state=written.name)
    assert written.lock(B).status_code == 200
    assert written.unlock(A).status_code == 409


def test_force_unlock_frees_the_lock_and_is_an_event(written: Backend) -> None:
    written.lock(A)
    assert written.lock(B).status_code == 423
    assert written.unlock(None).status_code == 200
    assert written.lock(B).status_code == 200
    assert written.events()[1][0] == "force_unlock"


def test_unlock_by_post_for_proxies_that_refuse_the_method(written: Backend) -> None:
    written.lock(A)
    path = written.path.replace("/v1/states/", "/v1/state-unlock/")
    assert written.request("POST", path, json=B).status_code == 409
    assert written.request("POST", path, json=A).status_code == 200


@pytest.mark.parametrize("body", [b"not json", b"{}", b"[]", b'{"ID":""}', b'{"ID":7}', b"null"])
@pytest.mark.parametrize("method", ["LOCK", "UNLOCK"])
def test_a_lock_info_without_an_id_is_refused(backend: Backend, method: str, body: bytes) -> None:
    answer = backend.request(method, content=body)
    assert (answer.status_code, answer.json()["error"]) == (400, "invalid_request")
    assert "LockInfo" in answer.json()["message"]


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\xff\xfe",
        b'{"ID":"a\\u0000b"}',
        b'{"ID":"a","Info":' + b"[" * 9999 + b"]" * 9999 + b"}",
    ],
    ids=["empty", "UTF-16", "NUL", "deep"],
)
def test_a_lock_info_that_cannot_be_stored_is_refused(backend: Backend, body: bytes) -> None:
    answer = backend.request("LOCK", content=body)
    assert (answer.status_code, answer.json()["error"]) == (400, "invalid_request")


def test_a_lock_id_can_be_any_text(backend: Backend) -> None:
    info = A | {"ID": "weiß & ? # 'x' \"y\" %41"}
    assert backend.lock(info).status_code == 200
    assert backend.post(FIRST, info["ID"]).status_code == 200
    assert backend.unlock(info).status_code == 200


def test_delete_frees_the_name(written: Backend) -> None:
    assert written.delete().status_code == 200
    assert written.get().status_code == written.delete().status_code == 404
    again = state(1, lineage=OTHER_LINEAGE)
    assert written.post(again).json()["version_no"] == 1
    assert canonical(written.get().content) == canonical(encoded(again))


def test_a_refused_apply_is_not_starved_by_smaller_writers(written: Backend) -> None:
    written.server.call(
        "create_slice", state=written.name, slice="a", writes=["module.a"], permanent=False
    )
    part = written.slice("a")
    assert part.lock(A).status_code == 200
    assert written.lock(B).status_code == 423
    assert part.unlock(A).status_code == 200
    # The apply asks again soon. Until then a part of the state is not given away.
    conflict = part.lock(lock_info("c"))
    assert conflict.status_code == 423
    assert "bob@laptop" in conflict.json()["ID"]
    assert written.lock(lock_info("p", "OperationTypePlan")).status_code == 423
    assert written.lock(B | {"ID": "another try"}).status_code == 200
