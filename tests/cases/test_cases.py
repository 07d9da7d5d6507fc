"""States and conversations that broke other tools. Each folder has the files of one case.

tests/refresh/test_scenarios.py runs the cases that have provider responses. The tests of operations
and readers use some of the states, too.
"""

import json
import shlex
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import httpx
import pytest

from tests.support.servers.service import Backend, Server
from tests.support.states.documents import Json
from tests.support.states.equality import canonical

HERE = Path(__file__).parent
R = "null_resource"
# Everything else is stored, and comes back equal.
REFUSED = {
    "08/state-bad-deposed-key.json": "abc",
    "08/state-bad-status.json": "planned",
    "09/state-same-block.json": "twice",
    "09/state-split-block-dup.json": "twice",
    "09/state-dup-deposed.json": "twice",
    "14/state-v3.json": "version 3",
    "14/state-v5.json": "version 5",
    "14/state-v0-noversion.json": "version",
    "14/state-version-string.json": 'version "4"',
    "14/state-bad-mode.json": "mode",
    "17/utf8-bom.json": "byte order mark",
    "17/utf16le-bom.json": "byte order mark",
    "17/trailing-garbage.json": "not a state document",
    "17/truncated.json": "not a state document",
    "17/html.json": "not a state document",
    "17/array.json": "not a state document",
    "17/null.json": "not a state document",
    "17/whitespace-only.json": "empty",
    "17/empty.json": "empty",
    "17/invalid-utf8.json": "not a state document",
}
# What differs as text, but not for Terraform.
CHANGED = {
    *(
        "13/state.json",
        "13/state-null-fields.json",
        "13/state-null-top.json",
        "13/state-minimal.json",
    ),
    *("17/dup-json-keys.json", "17/case-variant-key.json"),
}
# OpenTofu wrote these, and cannot read them.
UNREADABLE = {"59/mv-2.json", "59/target-2.json"}
# What SQL says: columns of kl.resources for the state of a case.
ROWS = {
    "01": (
        "attributes #>> '{input,value}'",
        [
            "7227701560655103598",
            (
                '{"max": 9223372036854775807, "frac": 123456789012345678901234567890.123,'
                ' "over_u64": 18446744073709551616}'
            ),
        ],
    ),
    "03": ("address", [r'terraform_data.keyed["a\u0000b"]', "terraform_data.blob"]),
    "05": (
        "substr(address, 17)",
        [
            r'["\u0007bell"]', r'["$$${lit}"]', '["*"]', '["</script>&"]', '["[0]"]', '["a.b"]',
            r'["back\\slash"]', '["d$${x}"]', '["e\u0301"]', r'["nl\nnl"]', '["p%%{x}"]',
            '["plain"]', r'["q\"uote"]', r'["tab\tx"]',
            '["with space"]', r'["x\"] , y[\""]', r'["\u007fdel"]',
            '["ünïcødé"]', r'["\u2028ls"]', '["😀"]',
        ],
    ),
    "07": ("length(address)", [3223, 3223, 23]),
    "08": (
        "concat_ws(' ', address, deposed_key, case when tainted then 'tainted' end)",
        [
            "widget_thing.both", "widget_thing.both 00000001", "widget_thing.both 00000002 tainted",
            "widget_thing.net", "widget_thing.only_deposed a1b2c3d4",
            'widget_thing.tainted["k"] tainted',
        ],
    ),
    "13": ("count(*)", [3]),
    "16": ("count(*)", [0]),
}  # fmt: skip


def _files(pattern: str) -> list[str]:
    return sorted(f"{path.parent.name[:2]}/{path.name}" for path in HERE.glob(pattern))


def _read(file: str) -> bytes:
    (path,) = HERE.glob(file.replace("/", "-*/"))
    return path.read_bytes()


STATES = [
    file
    for file in _files("*/*.json")
    if not file.endswith(("exchange.json", "scenario.json", "lines.json"))
]


@pytest.mark.parametrize("file", STATES)
def test_a_state_is_refused_or_comes_back_equal(backend: Backend, file: str) -> None:
    body = _read(file)
    answer = backend.post(body)
    if file in REFUSED:
        assert (answer.status_code, answer.json()["error"]) == (400, "invalid_request")
        assert REFUSED[file] in answer.json()["message"]
        assert backend.get().status_code == 404
        return
    assert answer.status_code == 200, answer.text
    assert backend.post(body).json()["outcome"] == "unchanged"
    if file not in CHANGED:
        assert canonical(backend.get().content) == canonical(body)
    assert bool(backend.server.call("verify_state", state=backend.name)) == (file in UNREADABLE)


@pytest.mark.parametrize("case", ROWS)
def test_sql_sees_what_terraform_wrote(backend: Backend, case: str) -> None:
    column, expected = ROWS[case]
    assert backend.post(_read(f"{case}/state.json")).status_code == 200
    found = backend.rows(f"select {column} from kl.resources as r where r.state_name = %(name)s")
    assert sorted(value for (value,) in found) == sorted(expected)


def test_outputs_are_read_as_terraform_wrote_them(backend: Backend) -> None:
    body = _read("03/state.json")
    assert backend.post(body).status_code == 200
    written = {name: {"sensitive": False} | o for name, o in json.loads(body)["outputs"].items()}
    assert backend.server.call("read_outputs", state=backend.name) == written


def test_an_encrypted_state_is_no_removal(backend: Backend) -> None:
    documents = [_read(f"51/{number}.json") for number in range(1, 5)]
    for document in documents:
        assert backend.post(document).status_code == 200
    assert [backend.get(f"v{number}").content for number in (2, 3)] == documents[1:3]
    assert canonical(backend.get("v1").content) == canonical(documents[0])
    removed = "select count(*) from kl.resource_history as h where h.delete_version_no in (2, 3)"
    assert backend.rows(f"{removed} and h.state_name = %(name)s") == [(0,)]
    history = backend.server.call("state_history", state=backend.name)
    # What happened between versions is unknown if one of them is encrypted.
    assert [change["added"] for change in history] == [None, None, None, 3]
    for old, new, expected in (
        ("v1", "v2", {"encrypted"}),
        ("v3", "v4", {"encrypted"}),
        ("v1", "v4", {"changed"}),
    ):
        diff = backend.server.call("diff_versions", state=backend.name, **{"from": old, "to": new})
        assert {item["change"] for item in diff} == expected


@pytest.mark.parametrize(
    ("way", "involved"), [("mv", [f"{R}.q", f'{R}.r["eu"]']), ("target", [f"{R}.r"])]
)
def test_a_state_that_opentofu_cannot_read_is_repaired(
    backend: Backend, way: str, involved: list[str]
) -> None:
    for number in (1, 2):
        assert backend.post(_read(f"59/{way}-{number}.json")).status_code == 200
    [found] = backend.server.call("verify_state", state=backend.name)
    assert [found] == backend.server.call("state_status", state=backend.name)["unreadable"]
    assert (found["version_no"], found["address"]) == (2, involved[0])
    command = shlex.split(found["problem"].partition("to repair it: ")[2])
    assert command == ["kl", "rollback", "-state", backend.name, "-to", "v1", *involved]
    arguments = {"state": backend.name, "apply": True}
    backend.server.call("rollback_state", **arguments, to="v1", addresses=involved)
    assert backend.get().json()["resources"] == backend.get("v1").json()["resources"]
    again = backend.request("POST", "/v1/call/rollback_state", json=arguments | {"to": "v2"})
    assert "which has a key but no alias" in again.json()["message"]


def test_no_native_write_gives_a_resource_two_providers(backend: Backend) -> None:
    for file in ("state", "state-2"):
        assert backend.post(_read(f"55/{file}.json")).status_code == 200
        for source, target in (('q["eu"]', 'r["new"]'), ("p", 'r["p"]')):
            if file == "state" or source == "p":
                move = {"address": f"{R}.{source}", "to": f"{R}.{target}"}
                _refuse(backend, "move_resources", moves=[move])
    _refuse(backend, "rollback_state", addresses=[f'{R}.r["eu"]'], to="v1")


def _refuse(backend: Backend, function: str, **arguments: Any) -> None:  # noqa: ANN401
    answer = backend.request(
        "POST", f"/v1/call/{function}", json={"state": backend.name, "apply": True, **arguments}
    )
    assert "all instances of a resource need the same provider" in answer.json()["message"]


def test_no_list_names_what_has_moved(backend: Backend) -> None:
    assert backend.post(_read("56/state-depends-on.json")).status_code == 200
    for old, new in ((f'{R}.keep["a"]', f"{R}.kept"), (f"{R}.keep", f"{R}.all")):
        move = [{"address": old, "to": new}]
        backend.server.call("move_resources", state=backend.name, moves=move, apply=True)
    [after] = [r for r in backend.get().json()["resources"] if r["name"] == "after"]
    [instance] = after["instances"]
    assert instance["dependencies"] == [f"{R}.all", f"{R}.kept"]
    assert instance["depends_on"] == [f'{R}.all["b"]', f"{R}.kept"]


def test_two_releases_of_terraform_do_not_replace_every_row(backend: Backend) -> None:
    for release in ("1.11", "1.17"):
        assert backend.post(_read(f"68/state-{release}.json")).status_code == 200
    changed = "select count(*) from kl.resource_history as h where h.create_version_no = 2"
    assert backend.rows(f"{changed} and h.state_name = %(name)s") == [(1,)]


def test_check_results_in_another_order_are_no_change(backend: Backend) -> None:
    """Terraform writes them in random order, so an apply that changes nothing writes a version."""
    document = json.loads(_read("12/state.json"))
    results = document.pop("check_results")
    for serial, resources, checks in (
        (1, [], results),
        (2, document["resources"], results),
        (3, document["resources"], results[::-1]),
    ):
        members = {"serial": serial, "resources": resources, "check_results": checks}
        assert backend.post(document | members).json()["version_no"] == serial
    history = backend.server.call("state_history", state=backend.name)
    added = [change["added"] for change in history]
    assert added == [0, len(document["resources"]), 0]
    assert len(backend.server.call("diff_versions", state=backend.name)) == added[1]


@pytest.mark.parametrize("file", _files("*/exchange.json"))
def test_a_conversation_goes_as_recorded(service: Server, file: str) -> None:
    for number, step in enumerate(json.loads(_read(file)), 1):
        if "Authorization" in step.get("headers", {}):
            continue  # this server asks nobody; tests/server/test_auth.py has one that does
        path = step["path"].removeprefix("/v1/state/").replace("demo", f"demo-{file[:2]}")
        body = step.get("body", "")
        answer = service.client.request(
            step["method"],
            f"/v1/states/{path}",
            content=body if isinstance(body, str) else json.dumps(body),
            headers=step.get("headers"),
        )
        _check(
            answer,
            step["expect"],
            service.backend(unquote(path.partition("?")[0])),
            f"step {number}",
        )


def _check(answer: httpx.Response, expect: Json, backend: Backend, step: str) -> None:
    text = f"{step}: {answer.status_code} {answer.text[:300]}"
    # An escaped slash is a slash, so both spellings mean one state.
    assert answer.status_code in (
        [200] if "alias" in expect.get("note", "") else expect["status"]
    ), text
    members: dict[str, Any] = expect.get("json_field", {})
    assert all(answer.json()[name] == value for name, value in members.items()), text
    assert expect.get("body_contains", "") in answer.text, text
    assert answer.content or not expect.get("body_nonempty"), text
    assert backend.versions() == expect.get("versions_after", backend.versions()), text
