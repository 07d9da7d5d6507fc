"""kl prune and kl scrub: what is removed for good, and that all the rest stays as it was."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.clouds.refreshing import Refreshing, thing, widget
from tests.support.servers.engine import begin, delta
from tests.support.servers.service import Backend
from tests.support.servers.writing import put
from tests.support.states.documents import (
    ENCRYPTED,
    Json,
    encoded,
    instance,
    lock_info,
    resource,
    state,
)

SECRET = 'p4ss"<w\\rd>&\né😀'


def _object(name: str, **attributes: Any) -> Json:  # noqa: ANN401 - any JSON
    return resource(name, instance({"id": name, **attributes}))


def _age(backend: Backend, days: int) -> None:
    """Let every version be some days older than the next one. The current one is from now."""
    backend.server.superuser.execute(
        b"update kl_internal.state_versions as v"
        b" set created_at = now() - (s.version_no - v.version_no) * %s * interval '1 day'"
        b" from kl_internal.states as s where s.id = v.state_id and s.name = %s",
        (days, backend.name),
    )


def _prune(backend: Backend, keep: str, *, apply: bool = True) -> Json:
    [done] = backend.server.call("prune_state", state=backend.name, keep=keep, apply=apply)
    return done


def _sound(backend: Backend) -> bool:
    return backend.server.call("verify_state", state=backend.name) == []


def test_only_what_no_kept_version_has_is_removed(backend: Backend) -> None:
    documents = [
        state(1, _object("a", n=1), _object("old"), outputs={"o": {"value": 1, "type": "number"}}),
        state(2, _object("a", n=2), _object("b"), _object("old")),
        state(3, _object("a", n=3), _object("b"), check_results=[]),
        state(4, _object("a", n=3), _object("b"), _object("c")),
        state(5, _object("a", n=5), _object("c")),
        state(6, _object("a", n=5), _object("c", n=1)),
    ]
    put(backend.server.database, backend.name, *documents)
    backend.server.call("set_tag", state=backend.name, tag="release", version="v2")
    _age(backend, days=10)
    before = {number: backend.get(f"v{number}").content for number in range(1, 7)}
    history = backend.server.call("state_history", state=backend.name)

    counted = _prune(backend, "15 days", apply=False)
    assert backend.get("v1").content == before[1]
    done = _prune(backend, "15 days")
    assert done == counted
    assert (done["versions"], done["first_kept_no"], done["tags"]) == (2, 4, ["release"])
    assert done["objects"] == 2  # a as v1 had it, and the output

    for number, document in before.items():
        answer = backend.get(f"v{number}")
        if number in (1, 3):
            assert (answer.status_code, answer.json()["error"]) == (404, "version_not_found")
        else:
            assert answer.content == document
    assert _sound(backend)
    seen = {
        row["version_no"]: row for row in backend.server.call("state_history", state=backend.name)
    }
    for row in history:
        known = row["version_no"] in (5, 6)
        counts = (
            {}
            if known
            else dict.fromkeys(
                ("added", "changed", "removed", "opened", "closed", "changed_outputs")
            )
        )
        assert seen[row["version_no"]] == row | counts
    assert _prune(backend, "15 days")["versions"] == 0
    assert _prune(backend, "900 days")["first_kept_no"] == 4

    timeline = backend.server.call(
        "resource_timeline", state=backend.name, address="terraform_data.a"
    )
    seen_since = [(row["create_version_no"], row["cut_off"], row["status"]) for row in timeline]
    assert seen_since == [(2, True, "superseded"), (3, False, "superseded"), (5, False, "current")]
    for page in (
        "",
        "/state?name={}",
        "/history?name={}",
        "/changes?name={}&to=v4",
        "/resource?state={}&address=terraform_data.a",
    ):
        answer = backend.server.client.get("/ui" + page.format(backend.name))
        assert answer.status_code == 200, page
    assert "created" not in answer.text  # the resource may be older than what is left


@pytest.mark.variant
def test_slices_and_open_drift_go_on(backend: Backend, tmp_path: Path) -> None:
    at = Refreshing(backend.server.database, tmp_path, backend.name)
    at.provider(reads_by_id={"a": {"new_state_json": thing("a", size=2)}})
    at.put(widget("a"), widget("b"))
    part = backend.slice("part", "widget_thing.b")
    at.refresh()
    at.put(widget("b"), *at.document()["resources"][:1], serial=9)
    drift, seen = at.drift(), part.get().json()
    assert drift == {"widget_thing.a": ["size"]}
    assert _prune(backend, "0")["versions"] == 2
    assert (at.drift(), part.get().json()) == (drift, seen)
    assert _sound(backend)


def test_a_running_apply_keeps_its_base(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a")), state(2, _object("b")))
    run = begin(backend, "terraform_data.b")
    run.commit(delta(_object("b", n=1)), base=2)
    assert _prune(backend, "0")["first_kept_no"] == 2
    run.end()
    assert _prune(backend, "0")["first_kept_no"] == 3


def test_a_saved_plan_keeps_its_base_for_30_days(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a")))
    backend.server.call(
        "create_slice", state=backend.name, slice="plan", writes=["a.b"], permanent=False
    )
    put(backend.server.database, backend.name, state(2, _object("b")))
    assert _prune(backend, "0")["first_kept_no"] == 1
    backend.server.superuser.execute(
        "update kl_internal.slices set created_at = created_at - interval '31 days'"
    )
    assert _prune(backend, "0")["first_kept_no"] == 2


@pytest.mark.variant
def test_deleted_states_lose_everything_unless_they_have_a_tag(backend: Backend) -> None:
    def prune() -> list[tuple[int, int | None, list[str]]]:
        arguments = {"state": backend.name, "keep": "10 days", "apply": True}
        found = backend.server.call("prune_state", **arguments)
        return [(row["versions"], row["first_kept_no"], row["tags"]) for row in found]

    def places() -> set[str]:
        found = backend.server.call("scrub_state", state=backend.name, text="unique-text")
        return {row["place"] for row in found}

    for text in ("tagged", "unique-text"):
        documents = [state(number, _object(text, n=number)) for number in (1, 2, 3)]
        put(backend.server.database, backend.name, *documents)
        backend.slice("part", f"terraform_data.{text}")
        rule = {"address": "*", "attribute": "n", "reason": "why"}
        backend.server.call("ignore_drift", state=backend.name, **rule)
        if text == "tagged":
            backend.server.call("set_tag", state=backend.name, tag="release", version="v1")
            first = backend.get("v1").content
        backend.server.call("delete_state", state=backend.name)
    assert prune() == []  # they were deleted today
    assert places() >= {"objects", "blocks", "slices"}
    for table, column in (("states", "deleted_at"), ("state_versions", "created_at")):
        backend.server.superuser.execute(
            f"update kl_internal.{table} set {column} = {column} - interval '11 days'".encode()
        )
    assert prune() == [(3, None, []), (1, 3, ["release"])]
    assert places() == {"events"}  # the audit trail stays, with the addresses of the slice
    assert prune() == []
    rules = (
        "select from kl_internal.drift_rules as r"
        " join kl_internal.states as s on s.id = r.state_id where s.name = %(name)s"
    )
    assert len(backend.server.rows(rules, name=backend.name)) == 1  # of the tagged state

    [[emptied]] = backend.server.rows(
        "select s.id::text from kl_internal.states as s where s.name = %(name)s"
        " order by s.deleted_at desc limit 1",
        name=backend.name,
    )
    arguments = {"state": backend.name, "state_id": emptied}
    refused = backend.server.client.post("/v1/call/undelete_state", json=arguments).json()
    assert refused["message"].endswith("were removed by kl prune")
    assert backend.get().status_code == 404
    backend.server.call("undelete_state", state=backend.name)
    assert (backend.get("release").content, backend.get().json()["serial"]) == (first, 3)
    assert _sound(backend)


@pytest.mark.variant
def test_a_password_from_before_the_encryption(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a", phrase=SECRET)), ENCRYPTED)
    found = backend.server.call("scrub_state", state=backend.name, text=SECRET, apply=True)
    assert found == []
    assert backend.get("v1").json()["resources"][0]["instances"][0]["attributes"] == {
        "id": "a",
        "phrase": "(scrubbed)",
    }
    assert backend.get().content == ENCRYPTED
    assert _sound(backend)


def test_a_leaked_password_is_replaced_in_old_versions(backend: Backend) -> None:
    # JSON in JSON in JSON, as templates write it, with and without escapes for what is not ASCII.
    nested = json.dumps(json.dumps({"env": SECRET}, ensure_ascii=False))
    nested = json.dumps({"files": [nested, json.dumps(SECRET)]})
    output = {"o": {"value": SECRET, "type": "string"}}
    old = state(
        1, _object("a", phrase=SECRET), _object("b", text=nested), _object("c"), outputs=output
    )
    # Terraform escapes some characters.
    body = (
        encoded(old).replace(b"<", b"\\u003c").replace(b">", b"\\u003e").replace(b"&", b"\\u0026")
    )
    put(backend.server.database, backend.name, body, state(2, _object("a", phrase=SECRET)))

    def scrub(**options: bool) -> list[tuple[str, str, int, int | None]]:
        found = backend.server.call("scrub_state", state=backend.name, text=SECRET, **options)
        return [tuple(row.values())[:4] for row in found]

    current = ("objects", "terraform_data.a", 2, None)
    assert set(scrub()) == {
        ("objects", "output.o", 1, 1),
        ("objects", "terraform_data.a", 1, 1),
        ("objects", "terraform_data.b", 1, 1),
        current,
    }
    assert scrub(apply=True) == [current]
    put(backend.server.database, backend.name, state(3, _object("a", phrase="changed")))
    assert scrub(apply=True) == []
    assert _sound(backend)
    first = backend.get("v1").json()
    values = {r["name"]: r["instances"][0]["attributes"] for r in first["resources"]}
    assert values["a"] == {"id": "a", "phrase": "(scrubbed)"}
    deep, flat = json.loads(values["b"]["text"])["files"]
    assert json.loads(json.loads(deep)) == {"env": "(scrubbed)"}
    assert json.loads(flat) == "(scrubbed)"
    assert values["c"] == {"id": "c"}
    for apply in (False, True):
        arguments = {"state": backend.name, "to": "v1", "apply": apply}
        refused = backend.server.client.post("/v1/call/rollback_state", json=arguments).json()
        names = ["output.o", "terraform_data.a", "terraform_data.b"]
        assert (refused["error"], refused["details"]) == ("version_not_found", {"addresses": names})
    dump = backend.server.rows("select row_to_json(o)::text from kl_internal.objects as o")
    assert not [text for (text,) in dump if "p4ss" in text]


@pytest.mark.variant
def test_what_people_and_programs_said_is_scrubbed_too(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1))
    run = backend.server.call("begin_refresh", state=backend.name)
    said = {"status": "failed", "error": f"login with {SECRET} refused"}
    backend.server.call("finish_refresh", state=backend.name, run_id=run["run_id"], **said)
    backend.lock(lock_info("1", Info=SECRET))
    backend.unlock(lock_info("1"))
    rule = {"address": "*", "attribute": "n", "reason": SECRET}
    backend.server.call("ignore_drift", state=backend.name, **rule)
    arguments = {"state": backend.name, "text": SECRET}
    found = backend.server.call("scrub_state", **arguments)
    assert [row["place"] for row in found] == ["drift_rules", *["events"] * 3, "refresh_runs"]
    assert backend.server.call("scrub_state", **arguments, apply=True) == []
    query = "select r.error_summary from kl.refresh_runs as r where r.state_name = %(name)s"
    assert backend.rows(query) == [("login with (scrubbed) refused",)]
    assert backend.events()[0][1]["lock"]["Info"] == "(scrubbed)"


@pytest.mark.variant
def test_deleted_states_of_a_name_are_scrubbed_too(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a", phrase=SECRET)))
    backend.server.call("delete_state", state=backend.name)
    put(backend.server.database, backend.name, state(1, _object("a", phrase="new")))
    arguments = {"state": backend.name, "text": SECRET}
    [found] = backend.server.call("scrub_state", **arguments)
    assert found.pop("deleted_at")
    assert tuple(found.values()) == ("objects", "terraform_data.a", 1, 1)
    assert backend.server.call("scrub_state", **arguments, apply=True) == []
    backend.server.call("delete_state", state=backend.name)
    assert backend.server.call("scrub_state", **arguments) == []
    [[first]] = backend.server.rows(
        "select s.id from kl_internal.states as s where s.name = %(name)s order by s.created_at"
        " limit 1",
        name=backend.name,
    )
    backend.server.call("undelete_state", state=backend.name, state_id=str(first))
    assert '"(scrubbed)"' in backend.get().text
    assert _sound(backend)


@pytest.mark.variant
def test_a_text_is_not_found_in_ids_digests_and_times(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a")), state(2))
    [found] = backend.server.rows(
        "select left(o.digest::text, 8), right(v.id::text, 12), left(v.created_at::text, 10)"
        " from kl_internal.objects as o join kl_internal.state_versions as v using (state_id)"
        " join kl_internal.states as s on s.id = state_id where s.name = %(name)s limit 1",
        name=backend.name,
    )
    for text in found:
        assert backend.server.call("scrub_state", state=backend.name, text=text) == []


def test_only_texts_are_scrubbed(backend: Backend) -> None:
    """A number, or the end of an escape, may look like the text."""
    old = {"pin": "a123456", "n": 91234567, "tab": "\t123456\tail123"}
    put(backend.server.database, backend.name, state(1, _object("a", **old)), state(2))
    for text in ("123456", "tail123"):
        found = backend.server.call("scrub_state", state=backend.name, text=text, apply=True)
        assert found == []
    [left] = backend.get("v1").json()["resources"][0]["instances"]
    scrubbed = {"pin": "a(scrubbed)", "n": 91234567, "tab": "\t(scrubbed)\tail123"}
    assert left["attributes"] == {"id": "a"} | scrubbed
    assert _sound(backend)


def test_a_short_text_is_not_scrubbed(backend: Backend) -> None:
    put(backend.server.database, backend.name, state(1, _object("a", zone="north")), state(2))
    arguments = {"state": backend.name, "text": "north", "apply": True}
    response = backend.server.client.post("/v1/call/scrub_state", json=arguments)
    assert "needs at least 6 characters" in response.text
    assert "north" in backend.get("v1").text
