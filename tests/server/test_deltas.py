"""Commits of apply runs: what a delta changes, and what it may not."""

import json
from typing import Any
from uuid import uuid4

import pytest

from tests.support.servers.engine import ask, begin, delta
from tests.support.servers.service import Backend, Server
from tests.support.states.documents import ENCRYPTED, Json, instance, lock_info, resource, state
from tests.support.states.equality import canonical

A, B, C, G = (f"terraform_data.{name}" for name in "abcg")
ONE = {"value": 1, "type": "number"}
NEW = resource("a", instance({"id": "new"}))


@pytest.fixture
def kept(each_service: Server) -> Backend:
    """A state in which b depends on a."""
    backend = each_service.backend()
    needs = resource("b", instance({"id": "b"}, dependencies=[A]))
    backend.post(state(1, resource("a"), needs, resource("c"), outputs={"o": ONE}))
    return backend


def _ids(backend: Backend) -> dict[str, Any]:
    """Return the id of each object by its name, key and deposed key."""
    return {
        "".join(str(part) for part in (r["name"], i.get("index_key", ""), i.get("deposed", ""))): i[
            "attributes"
        ]["id"]
        for r in backend.get().json()["resources"]
        for i in r["instances"]
    }


def test_a_delta_changes_what_it_names(kept: Backend) -> None:
    before = kept.get().json()
    run = begin(kept, A, "terraform_data.new", C)
    full = instance(
        {"id": "x", "big": 12345678901234567890},
        index_key="k",
        status="tainted",
        private="cA==",
        dependencies=[B],
        create_before_destroy=True,
        never_heard_of={"kept": [1]},
    )
    change = delta(resource("new", full), delete_set=[C, "terraform_data.new[0]"])
    done = run.commit(change | {"terraform_version": "1.13.4"})
    assert (done["ok"], done["committed_serial"], done["commit_mode"]) == (True, 2, "delta")
    assert run.commit(change | {"terraform_version": "1.13.4"}) == done, "a retry"
    resources = [r for r in before["resources"] if r["name"] != "c"] + [resource("new", full)]
    expected = before | {"serial": 2, "terraform_version": "1.13.4", "resources": resources}
    assert canonical(kept.get().content) == canonical(json.dumps(expected))
    ended = run.end()
    assert (ended["to_version_id"], ended["committed_serial"]) == (done["new_version_id"], 2)
    assert run.commit(change | {"terraform_version": "1.13.4"}) == done


@pytest.mark.variant
def test_every_byte_gets_through(kept: Backend) -> None:
    attributes = r'{"id":"\u0000\ud800\\ud800 x","z":1.50,"e":1e400,"pair":"\ud83d\ude00"}'
    body = {
        "state": kept.name,
        "apply_id": begin(kept, A).id,
        "base_serial": 1,
        "delta": delta(NEW),
    }
    text = json.dumps(body).replace('{"id": "new"}', attributes)
    answer = kept.request("POST", "/v1/state-engine/state/commit", content=text)
    assert answer.status_code == 200, answer.text
    assert attributes in kept.get().text


@pytest.mark.variant
def test_the_payload_is_all_there_is_at_an_address(kept: Backend) -> None:
    run = begin(kept, A, G)
    old = instance({"id": "old"}, deposed="00000001")
    run.commit(delta(resource("a", instance({"id": "a"}), old)))
    assert _ids(kept)["a00000001"] == "old"
    run.commit(delta(resource("a", old)), 2)
    assert "a" not in _ids(kept)
    run.commit(delta(NEW), 3)
    assert _ids(kept) == {"a": "new", "b": "b", "c": "c"}


def test_absence_is_no_deletion(kept: Backend) -> None:
    run = begin(kept, "*")
    keyed = [instance({"id": key}, index_key=key) for key in (0, 1)]
    run.commit(delta(resource("g", *keyed)))
    for change, missing in (
        (delta(write=[A]), [A]),
        (delta(write=["terraform_data.none"]), ["terraform_data.none"]),
        (delta(resource("g", keyed[0])), [f"{G}[1]"]),
        (delta(write=[G]), [f"{G}[0]", f"{G}[1]"]),
        (delta(delete_set=[G]), [f"{G}[0]", f"{G}[1]"]),  # it names instances only
        (delta(NEW, write=[]), [A]),
        (delta(NEW, delete_set=[A]), [A]),
    ):
        refused = run.commit(change, 2, 400)
        assert sorted(refused["details"]["addresses"]) == missing
    run.commit(delta(resource("g", keyed[0]), delete_set=[f"{G}[1]"]), 2)
    run.commit(delta(), 3)
    assert _ids(kept) == {"a": "a", "b": "b", "c": "c", "g0": 0}


def test_outputs_lists_and_objects_change_in_any_combination(kept: Backend) -> None:
    """The first implementation lost the output here."""
    run = begin(kept, B)
    known = resource("b", instance({"id": "b"}))
    run.commit(delta(known, output_writes={"o": {"value": 2, "type": "number"}, "p": ONE}))
    document = kept.get().json()
    assert document["outputs"] == {"o": {"value": 2, "type": "number"}, "p": ONE}
    run.commit(delta(output_delete_set=["o", "never"]), 2)
    assert kept.get().json()["outputs"] == {"p": ONE}
    mistyped = run.commit(delta(output_writes={"p": ONE | {"type": "NUMBER"}}), 3, 400)
    assert "its type is missing or invalid" in mistyped["message"]
    refused = run.commit(delta(output_writes={"p": ONE}, output_delete_set=["p"]), 3, 400)
    assert refused["details"]["pointer"] == "/delta/output_delete_set"


@pytest.mark.variant
def test_check_results_replace_those_of_the_same_address(kept: Backend) -> None:
    def check(address: str, status: str) -> Json:
        return {"object_kind": "check", "config_addr": address, "status": status, "objects": None}

    run = begin(kept, A)
    run.commit(delta(check_results=[check("check.a", "fail"), check("check.b", "fail")]))
    run.commit(delta(check_results=[check("check.b", "pass")]), 2)
    run.commit(delta(NEW), 3)
    results = [check("check.a", "fail"), check("check.b", "pass")]
    assert kept.get().json()["check_results"] == results


def test_only_what_is_reserved_for_writing_is_written(kept: Backend) -> None:
    run = begin(kept, A, f"read {B}", "module.web", "terraform_data.web_")
    elsewhere = resource("x", module="module.web2")
    for change in (
        delta(resource("b")),
        delta(delete_set=[C]),
        delta(elsewhere),
        delta(resource("webX")),
    ):
        assert run.commit(change, 1, 409)["error"] == "reservation_lost"
    bob = begin(kept, B.replace("b", "c"), actor="bob@kl")
    refused = run.commit(delta(resource("c")), 1, 409)
    assert refused["error"] == "reservation_conflict"
    assert [(c["holder"], c["apply_id"]) for c in refused["conflicts"]] == [("bob@kl", bob.id)]
    assert kept.versions() == 1


def test_a_new_instance_is_reserved_with_its_block(kept: Backend) -> None:
    run = begin(kept, "module.m.terraform_data.x")
    address = 'module.m["new"].terraform_data.x'
    run.commit(delta(resource("x", module='module.m["new"]'), write=[address]))


def test_nothing_is_committed_after_the_lease(kept: Backend) -> None:
    run = begin(kept, A)
    run.expire()
    for change in (delta(NEW), delta(output_writes={"o": ONE})):
        assert run.commit(change, 1, 409)["error"] == "reservation_lost"
    begin(kept, A, actor="bob@kl")
    assert run.commit(delta(NEW), 1, 409)["conflicts"][0]["holder"] == "bob@kl"
    ended = begin(kept, C)
    ended.end()
    assert ended.commit(delta(resource("c")), 1, 409)["error"] == "run_not_running"
    assert kept.versions() == 1


def test_a_place_in_the_queue_allows_no_commit(kept: Backend) -> None:
    begin(kept, A, actor="bob@kl")
    waiting = begin(kept)
    want = [{"address_glob": A, "mode": "write"}]
    kept.server.call(
        "acquire_reservations", state=kept.name, apply_id=waiting.id, want=want, queue=True
    )
    assert waiting.commit(delta(NEW), 1, 409)["error"] == "reservation_conflict"


def test_writers_of_different_parts_both_win(kept: Backend) -> None:
    one, two = begin(kept, A), begin(kept, C)
    one.commit(delta(NEW))
    two.commit(delta(resource("c", instance({"id": "newer"}))))
    one.commit(delta(resource("a", instance({"id": "again"}))))  # its own commit is no conflict
    assert _ids(kept) == {"a": "again", "b": "b", "c": "newer"}


@pytest.mark.parametrize(
    ("scopes", "change", "reason"),
    [
        ((A,), delta(NEW), A),
        ((C, f"read {A}"), delta(resource("c")), A),
        ((B,), delta(resource("b")), A),  # by the stored list
        ((C,), delta(resource("c", instance(dependencies=[A]))), A),  # by the new one
        (("module.m",), delta(resource("x", module="module.m")), "module.m.terraform_data.new"),
        (("terraform_data.gone",), delta(resource("gone")), "terraform_data.gone"),
    ],
)
def test_an_older_base_must_not_matter(
    kept: Backend, scopes: tuple[str, ...], change: Json, reason: str
) -> None:
    first = begin(kept, "*")
    first.commit(delta(resource("gone")))
    new = resource("new", module="module.m")
    first.commit(delta(NEW, new, delete_set=["terraform_data.gone"]), 2)
    first.end()
    run = begin(kept, *scopes)
    refused = run.commit(change, 2, 409)
    assert (refused["error"], refused["current_serial"]) == ("state_serial_conflict", 3)
    assert refused["details"]["addresses"] == [reason]
    run.commit(change, 3)


def test_outputs_are_compared_with_the_base(kept: Backend) -> None:
    def number(value: int) -> Json:
        return {"value": value, "type": "number"}

    first = begin(kept, A)
    first.commit(delta(output_writes={name: number(1) for name in ("one", "two", "three")}))
    first.commit(
        delta(output_writes={"one": number(10), "five": number(5)}, output_delete_set=["o"]), 2
    )
    run = begin(kept, C)
    refused = run.commit(delta(output_writes={"one": number(11), "two": number(2)}), 2, 409)
    assert refused["details"]["addresses"] == ["output.one"]
    # As in the base, or as it is now: nothing of the other writer is undone.
    same = {"one": number(1), "two": number(2), "o": ONE}
    run.commit(delta(output_writes=same, output_delete_set=["five"]), 2)
    expected = {"one": number(10), "two": number(2), "three": number(1), "five": number(5)}
    assert kept.get().json()["outputs"] == expected


def test_the_base_must_be_known(kept: Backend) -> None:
    run = begin(kept, A)
    assert run.commit(delta(NEW), 7, 409)["current_serial"] == 1
    assert run.commit(delta(NEW, lineage="other"), 1, 409)["error"] == "state_serial_conflict"
    version = ask(kept, "state/resolve")["version_id"]
    unknown = run.ask("state/commit", 404, version_id=str(uuid4()), delta=delta(NEW))
    assert unknown["error"] == "version_not_found"
    run.ask("state/commit", version_id=version, delta=delta(NEW, lineage=None))
    assert run.ask("state/commit", 400, delta=delta(NEW))["details"]["pointer"] == "/base_serial"


def test_a_repeated_serial_means_its_first_version(kept: Backend) -> None:
    push = lock_info("push", "state-push")
    kept.lock(push).raise_for_status()
    kept.post(state(1, resource("a", instance({"id": "pushed"}))), "push").raise_for_status()
    kept.unlock(push).raise_for_status()
    assert begin(kept, A).commit(delta(NEW), 1, 409)["error"] == "state_serial_conflict"


@pytest.mark.variant
def test_older_forms_take_a_whole_document(kept: Backend) -> None:
    run = begin(kept, A)
    whole = state(9, NEW, resource("b", instance({"id": "not to be trusted"})), outputs={"p": ONE})
    for raw in (whole, json.dumps(whole)):
        run.ask("state/commit", base_serial=1, mode="delta", raw_state=raw, write_set=[A])
    document = kept.get().json()
    assert (_ids(kept), document["outputs"]) == (
        {"a": "new", "b": "b", "c": "c"},
        {"o": ONE, "p": ONE},
    )


def test_a_snapshot_changes_only_what_is_reserved(kept: Backend) -> None:
    run = begin(kept, A)
    document = kept.get().json()
    [a] = [r for r in document["resources"] if r["name"] == "a"]
    a["instances"][0]["attributes"]["id"] = "new"

    def snapshot(status: int, base: int, **members: Any) -> Json:  # noqa: ANN401
        raw = json.dumps(document | members)
        return run.ask("state/commit", status, base_serial=base, mode="snapshot", raw_state=raw)

    done = snapshot(200, 1, serial=2)
    assert (done["committed_serial"], done["commit_mode"]) == (2, "snapshot")
    assert snapshot(200, 1, serial=2) == done
    assert snapshot(409, 2, serial=3, resources=[a])["error"] == "reservation_lost"
    other = begin(kept, C)
    other.commit(delta(resource("c", instance({"id": "x"}))), 2)
    assert snapshot(409, 2, serial=4, outputs={})["error"] == "state_serial_conflict"
    assert _ids(kept) == {"a": "new", "b": "b", "c": "x"}


def test_some_states_are_only_written_whole(kept: Backend) -> None:
    run = begin(kept, A)
    raw = ENCRYPTED.decode()
    refused = run.ask("state/commit", 400, base_serial=1, mode="snapshot", raw_state=raw)
    assert refused["error"] == "unsupported_capability"
    run.end()
    kept.post(kept.get().json() | {"serial": 2**64 - 1})
    refused = begin(kept, A).commit(delta(NEW), 2**64 - 1, 400)
    assert refused["error"] == "native_commit_not_supported"
    encrypted = kept.server.backend()
    encrypted.post(ENCRYPTED)
    refused = ask(encrypted, "resource-remove/apply", 400, address=A)
    assert refused["error"] == "unsupported_capability"


def test_a_retry_without_check_results_survives_later_ones(backend):
    backend.post(state(1, resource("a")))
    run = begin(backend, "terraform_data.a")
    change = delta(resource("a", instance({"id": "new"})))
    first = run.commit(change)
    passed = {"object_kind": "check", "config_addr": "check.c", "status": "pass"}
    run.commit(delta(check_results=[passed]), 2)
    assert run.commit(change) == first
