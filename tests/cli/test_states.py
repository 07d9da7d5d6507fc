"""Whole states: list, status, unlock, delete, slices. Over SQL and over HTTP."""

import json
import os
import re
import uuid
from pathlib import Path
from urllib.parse import quote

import pytest

from tests.support.processes.client import Kl, Place, Put
from tests.support.servers.service import Server
from tests.support.states.documents import lock_info, resource, state

LOCK = lock_info("11111111-1111-4111-8111-111111111111", Who="eve@host\x1b[31m")


def _lock(place: Place, name: str, slice_name: str = "") -> None:
    with place.database.connect() as conn:
        conn.execute("select kl.lock_state(%s, %s, %s)", (name, json.dumps(LOCK), slice_name))


def test_list_and_status(at: Kl, name: str, place: Place, put: Put) -> None:
    put(state(4, resource("a")))
    _lock(place, name)
    with place.database.connect() as conn:
        [run] = conn.execute(
            "select r ->> 'id' from kl.begin_apply_run(%s) as r", (name,)
        ).fetchone() or [None]
    row = next(row for row in at("list", "-json").json if row["name"] == name)
    assert (row["version_no"], row["objects"], row["actor"]) == (1, 1, "ann@cli")
    line = next(line for line in at("list").lines if line.startswith(f"{name} "))
    assert line.split()[1:4] == ["v1", "4", "1"]
    assert line.endswith("eve@host\\x1b[31m")
    lines = at("status", name).lines
    assert lines[:2] == [f"state    {name}", "version  v1, serial 4, 1 object"]
    assert lines[3] == "locks:"
    assert lines[4].endswith(f": {LOCK['ID']}")
    assert lines[5] == "running:"
    assert at("status", name, "-json").json["apply_runs"][0]["apply_id"] == run


def test_a_lock_is_shown_under_its_author(
    kl: Kl, service: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KL_STATE_URL", service.url)
    backend = service.backend()
    backend.post(state(1, resource("a"))).raise_for_status()
    run = {"lane": "full-trunk-fallback", "slice": "", "actor": "ann", "who": "root@runner"}
    service.call("begin_scoped_apply", state=backend.name, apply_id=str(uuid.uuid4()), **run)
    backend.lock(lock_info("held", Who="root@runner")).raise_for_status()
    lines = kl("status", backend.name).lines
    assert re.fullmatch(r"  ann \(apply, [^,]+, as root@runner\): held", lines[4])
    assert kl("list", backend.name, "-json").json[0]["locked_by"] == "ann"
    query = f"select author from state_locks where state_name = '{backend.name}'"
    assert kl("query", query, "-json").json["rows"] == [["ann"]]


@pytest.mark.variant
@pytest.mark.parametrize(
    ("operation", "in_status", "in_history"),
    [
        ("OperationTypeApply", "(apply,", "apply  "),
        ("OperationTypeInvalid", "(import or console,", "http_backend, import  "),
        ("state-push", "(state-push,", "http_backend, state-push  "),
    ],
)
def test_operations_of_terraform(
    here: Kl, service: Server, operation: str, in_status: str, in_history: str
) -> None:
    """Terraform has no name for an import."""
    backend = service.backend(f"by-{operation}")
    backend.lock(lock_info("1", operation))
    backend.post(state(1), "1")
    assert in_status in here("status", backend.name).lines[-1]
    assert f"  {in_history}" in here("history", backend.name).lines[1]


def test_unlock(at: Kl, name: str, place: Place, put: Put) -> None:
    put(state(1, resource("a")))
    _lock(place, name)
    for args in (("state", "push", "state.json", "-state", name), ("delete", name, "-yes")):
        assert at(*args).code == "terraform_locked"
    wrong = at("unlock", name, "22222222-2222-4222-8222-222222222222")
    assert wrong.code == "lock_mismatch"
    assert wrong.err.endswith(f"run: kl unlock '{name}' {LOCK['ID']}\n")
    assert at("unlock", name, LOCK["ID"], "-json").json[0]["lock_id"] == LOCK["ID"]
    assert at("unlock", name).lines == [f"{name}: not locked"]


@pytest.mark.variant
def test_the_id_of_a_lock_is_enough(
    at: Kl, name: str, place: Place, put: Put, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lock may be on a slice. The state is that of the folder."""
    put(state(1, resource("a")))
    at("slice", "create", "-state", name, "-name", "net", "terraform_data.a")
    monkeypatch.setenv("KL_STATE_URL", place.env.get("KL_STATE_URL", "http://h/v1/states/x"))
    url = f"{os.environ['KL_STATE_URL'].rpartition('/')[0]}/{name}"
    monkeypatch.setenv("KL_STATE_URL", quote(url, safe=":/"))
    for args in ((LOCK["ID"],), (name, LOCK["ID"]), ("-state", name, LOCK["ID"])):
        _lock(place, name, "net")
        assert at("unlock").code == "lock_mismatch"
        assert at("unlock", *args).lines[0].startswith(f"{name}: unlocked; eve@host")


def test_a_deleted_state_is_gone_until_it_is_undeleted(
    at: Kl, name: str, place: Place, put: Put
) -> None:
    put(state(1, resource("a")))
    assert at("delete", name, "-yes").lines == [
        f"{name}: deleted; to restore it: kl undelete '{name}'"
    ]
    for args in (("state", "pull"), ("status",), ("unlock",), ("verify",), ("delete", "-yes")):
        assert at(*args, name).code == "state_not_found"

    put(state(1, lineage="another"))
    assert at("undelete", name).code == "invalid_request"
    assert at("delete", name, "-yes").exit_code == 0
    listed = [s for s in at("list", "-deleted", "-json").json if s["name"] == name]
    assert [(s["objects"], s["deleted_by"]) for s in listed] == [(0, "ann@cli"), (1, "ann@cli")]
    first = listed[1]["state_id"]
    assert any(line.split()[:2] == [name, first] for line in at("list", "-deleted").lines)

    _lock(place, name)
    assert at("undelete", name, "-id", first).code == "terraform_locked"
    assert at("unlock", name).exit_code == 0
    with place.database.connect() as conn:  # as kl plan does
        conn.execute("select kl.create_slice(%s, 'x', '{a.b}', p_permanent => false)", (name,))
    assert at("undelete", name, "-id", first).lines == [f"{name}: restored"]
    assert at("state", "pull", name).json == state(1, resource("a"))
    assert at("undelete", name, "-id", first).code == "state_not_found"


def test_slices(at: Kl, name: str, place: Place, put: Put) -> None:
    put(state(1, resource("a"), resource("b")))
    created = at("slice", "create", "-state", name, "-name", "net", "terraform_data.a")
    assert created.lines == [f"{name}: slice net has 1 object; use it with ?slice=net"]
    _lock(place, name, "net")
    net, rest = sorted(at("slice", "list", name).lines[1:])
    assert net.split() == ["net", "1", "1", "eve@host\\x1b[31m", "terraform_data.a"]
    assert rest.split()[:2] == ["rest", "1"]
    assert at("slice", "delete", "--state", name, "net").code == "terraform_locked"
    assert f"kl unlock '{name}' {LOCK['ID']}" in at("unlock", name).err
    assert "unlocked" in at("unlock", name, LOCK["ID"]).lines[0]

    document = at("state", "pull", name, "-slice", "net").json
    assert [block["name"] for block in document["resources"]] == ["a"]
    Path("net.json").write_text(json.dumps(document | {"serial": 9, "resources": []}))
    assert at("state", "push", "net.json", "-state", name, "-slice", "net").exit_code == 0
    assert [block["name"] for block in at("state", "pull", name).json["resources"]] == ["b"]
    assert at("slice", "delete", "--state", name, "net").exit_code == 0
    assert at("state", "pull", name, "-slice", "net").code == "slice_not_found"


@pytest.mark.slow
@pytest.mark.parametrize("odd", ["a/b c?d#e%25&é=+", "--x", "50%", "a;b:c@d"])
def test_odd_names_reach_their_state(at: Kl, place: Place, put: Put, odd: str) -> None:
    odd += "http" if "KL_STATE_URL" in place.env else "sql"
    put(state(1), state=odd)
    assert at("status", "-json", "--", odd).json["name"] == odd
    assert at("state", "pull", "--", odd).json == state(1)
    assert at("delete", "-yes", "--", odd).exit_code == 0


@pytest.mark.slow
@pytest.mark.parametrize("bad", ["", ".", "a//b", "a/../b", "x" * 513, "a\nb"])
def test_invalid_names_are_refused(at: Kl, tmp_path: Path, bad: str) -> None:
    (tmp_path / "s.json").write_text(json.dumps(state(1)))
    for args in (
        ("state", "push", "s.json", "-state", bad),
        ("status", bad),
        ("state", "pull", bad),
    ):
        assert at(*args).code == "invalid_request"
