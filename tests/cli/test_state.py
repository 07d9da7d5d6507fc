"""kl state list, rm and mv, kl rollback: the same over SQL and over HTTP."""

import json

import pytest

from tests.support.processes.client import Kl, Place, Put
from tests.support.states.documents import (
    ENCRYPTED,
    OTHER_LINEAGE,
    Json,
    instance,
    lock_info,
    resource,
    state,
)

A, B, G = "terraform_data.a", "terraform_data.b", "terraform_data.g"
OUT = {"value": "x", "type": "string"}
KEYS = ('x"y', "a.b[0]", "${not}", "%{no}", "line\nbreak", "back\\slash", "\x1b[31m", "  two", "-é")


def _pair(serial: int = 1, **attributes: object) -> Json:
    """Return a state in which b depends on a."""
    return state(
        serial,
        resource("a", instance({"id": "a"} | attributes)),
        resource("b", instance({"id": "b"}, dependencies=[A])),
    )


def _ids(at: Kl, name: str) -> dict[str, str]:
    """Return the ID of each object. A deposed one has its key behind its address."""
    return {
        " ".join(filter(None, (item["address"], item["deposed_key"]))): item["attributes"]["id"]
        for address in at("state", "list", "-state", name).lines
        for item in at("state", "show", "-state", name, address, "-json").json
    }


def test_list(at: Kl, name: str, put: Put) -> None:
    two = [instance({"id": key}, index_key=key) for key in "ab"]
    old = instance({"id": "old"}, deposed="12345678")
    put(
        state(1, resource("a", instance({"id": "a"}), old), resource("g", *two), outputs={"o": OUT})
    )
    assert at("state", "list", "-state", name).lines == [A, f'{G}["a"]', f'{G}["b"]']
    assert at("state", "list", "-state", name, G, f'{G}["b"]').lines == [f'{G}["a"]', f'{G}["b"]']
    listed = at("state", "list", "-state", name, A, "-json").json
    assert [item["deposed_key"] for item in listed] == [None, "12345678"]
    assert at("state", "list", "-state", name, A, B).code == "address_not_found"


def test_rm(at: Kl, name: str, put: Put) -> None:
    put(_pair())
    args = ("state", "rm", "-state", name, A)
    preview = at(*args, "-dry-run").lines
    assert preview[:4] == ["ADDRESS", A, "dependents:", f"  {B}"]
    assert preview[4] == "warnings:"
    assert preview[-1].startswith(f"{name}: 1 object would be removed. ")
    assert list(_ids(at, name)) == [A, B]
    absent = at(*args, "terraform_data.none")
    assert absent.code == "address_not_found"
    assert list(_ids(at, name)) == [A, B]
    done = at(*args, B, "-actor", "eve@host").lines
    assert done[-1].startswith(f"{name}: 2 objects removed, serial 2. ")
    newest = at("history", name, "--format", "json").json[0]
    assert (newest["source"], newest["actor"], newest["objects"]) == ("remove", "eve@host", 0)


def test_mv(at: Kl, name: str, put: Put) -> None:
    put(_pair())
    swap = ("state", "mv", "-state", name, A, B, B, A)
    preview = at(*swap, "--dry-run", "--format", "json").json
    done = at(*swap, "--format", "json").json
    assert done["preview"] == preview["preview"]
    assert (preview["committed_serial"], done["committed_serial"]) == (None, 2)
    assert _ids(at, name) == {A: "b", B: "a"}
    document = at("state", "pull", name).json
    assert document["resources"][0]["instances"][0]["dependencies"] == [B]

    other = f"{name}-other"
    put(state(7, resource("z"), lineage=OTHER_LINEAGE), state=other)
    moved = at("state", "mv", "-state", name, "-to-state", other, A, G).lines
    assert moved[1].split() == [A, G]
    assert moved[-1].startswith(f"{name}: 1 object moved to {other}, serial 3. ")
    assert _ids(at, name) == {B: "a"}
    assert _ids(at, other) == {G: "b", "terraform_data.z": "z"}


@pytest.mark.variant
def test_mv_creates_its_target_only_on_request(at: Kl, name: str, put: Put) -> None:
    put(_pair())
    other = f"{name}-new"
    move = ("state", "mv", "-state", name, "-to-state", other)
    assert "add -create" in at(*move, A, G).err
    assert at("state", "mv", "-state", name, "-create", A, G).exit_code == 2
    assert f"creates the state {other}" in at(*move, "-create", "-dry-run", A, G).out.decode()
    assert at(*move, "-create", G, A).code == "address_not_found"
    assert at("status", other).code == "state_not_found"

    assert at(*move, "-create", A, G).exit_code == 0
    old, new = (at("state", "pull", each).json for each in (name, other))
    assert (new["serial"], new["terraform_version"]) == (1, old["terraform_version"])
    assert new["lineage"] not in ("", old["lineage"])
    assert "creates the state" not in at(*move, "-create", B, B).out.decode()
    assert at("state", "pull", other).json["lineage"] == new["lineage"]
    assert (_ids(at, name), set(_ids(at, other))) == ({}, {B, G})
    assert at("verify", other).exit_code == 0


def test_rollback_of_some_resources(at: Kl, name: str, put: Put) -> None:
    put(state(1, resource("a", instance({"id": "old"})), resource("b"), resource("c")))
    put(state(2, resource("a", instance({"id": "new"})), resource("c"), resource("g")))
    actions = {A: "replace", B: "restore", G: "remove"}
    for address, action in actions.items():
        args = ("rollback", "-state", name, "-to", "v1", address)
        assert at(*args, "-dry-run").lines[1].split() == [action, address]
        done = "removed (not there at that version)" if action == "remove" else "rolled back"
        assert f"1 object {done}" in at(*args).lines[-1]
    again = at("rollback", "-state", name, "-to", "v1", A, B)
    assert again.lines == [f"{name}: nothing differs"]
    assert len(at("history", name).lines) == 6
    both = at("rollback", "-state", name, "-to", "v2", B, G)
    assert [line.split() for line in both.lines[1:3]] == [["remove", B], ["restore", G]]
    assert both.lines[-1].startswith(f"{name}: 2 objects rolled back, serial 6. ")


def test_rollback_of_a_whole_state(at: Kl, name: str, put: Put) -> None:
    check = {"object_kind": "check", "config_addr": "check.x", "status": "pass", "objects": None}
    first = state(1, resource("a"), resource("b"), outputs={"o": OUT}, check_results=[check])
    second = state(2, resource("b"), resource("g"), outputs={"p": OUT}, check_results=None)
    put(first, second)
    args = ("rollback", "-to", "v1", "-state", name)
    lines = at(*args, "-dry-run").lines
    assert [line.split() for line in lines[1:5]] == [
        ["restore", "output.o"], ["remove", "output.p"], ["restore", A], ["remove", G],
    ]  # fmt: skip
    assert at("state", "pull", name).json == second
    assert at(*args).lines[-1].startswith(f"{name}: 4 objects rolled back, serial 3. ")
    assert at("state", "pull", name).json == first | {"serial": 3}
    assert at("diff", name, "-from", "v1").lines == ["0 added, 0 changed, 0 removed"]
    assert at(*args).lines == [f"{name}: nothing differs"]


def test_an_encrypted_state_cannot_go_back(at: Kl, name: str, put: Put) -> None:
    put(state(1, resource("a")), ENCRYPTED)
    assert at("rollback", "-state", name, "-to", "v1").code == "unsupported_capability"
    put(state(4, resource("b")))
    for address in ((), (A,)):
        refused = at("rollback", "-state", name, "-to", "v2", *address)
        assert refused.code == "unsupported_capability"


@pytest.mark.variant
def test_deposed_objects_go_along(at: Kl, name: str, put: Put) -> None:
    both = resource("a", instance({"id": "now"}), instance({"id": "old"}, deposed="12345678"))
    put(state(1, both))
    moved = at("state", "mv", "-state", name, A, B)
    assert moved.lines[2].split() == [A, "(deposed", "12345678)", B]
    assert _ids(at, name) == {B: "now", f"{B} 12345678": "old"}


@pytest.mark.slow
def test_any_key_names_one_instance(at: Kl, name: str, put: Put) -> None:
    instances = (instance({"id": key}, index_key=key) for key in (*KEYS, "other"))
    put(state(1, resource("g", *instances, each="map")))
    for key in KEYS:
        text = json.dumps(key, ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")
        address = f"{G}[{text}]"
        [found] = at("state", "show", "-state", name, address, "-json").json
        assert found["attributes"] == {"id": key}
        done = at("state", "rm", "-state", name, address)
        assert (done.exit_code, len(done.lines)) == (0, 3)
        assert b"\x1b" not in done.out
    assert _ids(at, name) == {f'{G}["other"]': "other"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "code"),
    [
        (("state", "rm", ""), "invalid_request"),
        (("state", "rm", f"{A}[0]"), "address_not_found"),
        (("state", "mv", A, "x"), "invalid_request"),
        (("state", "mv", A, "other_type.a"), "invalid_request"),
        (("state", "mv", A, B), "invalid_request"),
        (("state", "mv", A, G, "-to-state", "none"), "state_not_found"),
        (("rollback", "-to", "@7"), "version_not_found"),
        (("rollback", A, "-to", "@7"), "version_not_found"),
        (("rollback", A, G, "-to", "@0"), "address_not_found"),
    ],
)
def test_a_preview_fails_as_the_operation_does(
    at: Kl, name: str, put: Put, args: tuple[str, ...], code: str
) -> None:
    put(_pair())
    assert at(*args, "-state", name, "-dry-run").code == code
    assert at(*args, "-state", name).code == code
    assert len(at("history", name).lines) == 2


def test_a_lock_stops_the_operation_but_not_its_preview(
    at: Kl, name: str, place: Place, put: Put
) -> None:
    put(_pair(1, size=1), _pair(2, size=2))
    with place.database.connect() as conn:
        lock = json.dumps(lock_info("11111111-1111-4111-8111-111111111111"))
        conn.execute("select kl.lock_state(%s, %s)", (name, lock))
    for args in (
        ("state", "rm", A),
        ("state", "mv", A, G),
        ("rollback", "-to", "@1", A),
        ("rollback", "-to", "@1"),
    ):
        assert at(*args, "-state", name).code == "terraform_locked"
        lines = at(*args, "-state", name, "-dry-run").lines
        assert "ann@ci-1" in lines[lines.index(f"locked in {name}:") + 1]
