"""Versions and resources over time: history, diff, tag, verify, graph."""

import json
import time
from pathlib import Path

import pytest

from cli.commands.graph import _tree
from tests.support.processes.client import Kl, Place, Put
from tests.support.states.documents import Json, instance, resource, state

CASES = Path(__file__).parents[1] / "cases"
LARGE = 123456789012345678901234567890
MASKED = "(sensitive value)"


def _pair(serial: int, size: int, word: str = "treetop") -> Json:
    """Return a state in which b depends on a."""
    mark = [[{"type": "get_attr", "value": "password"}]]
    attributes = {"id": "a", "size": size, "tags": {"x y": [1, 2]}, "password": word}
    return state(
        serial,
        resource("a", instance(attributes, sensitive_attributes=mark)),
        resource("b", instance({"id": "b"}, dependencies=["terraform_data.a"])),
    )


def test_history_and_tags(at: Kl, name: str, put: Put) -> None:
    put(_pair(1, 1), _pair(2, 2), state(3))
    assert at("tag", "set", "-state", name, "good", "@1").lines == [f"{name}: good is v2"]
    lines = at("history", name).lines
    assert [line.split()[0] for line in lines] == ["VERSION", "v3", "v2", "v1"]
    assert lines[1].split()[4:] == ["ann@cli", "import", "0", "-2", "-"]
    assert lines[2].split()[-2:] == ["~1", "good"]
    assert [v["version_no"] for v in at("history", name, "-n", "1", "-json").json] == [3]
    assert at("tag", "set", "-state", name, "good").lines == [f"{name}: good is v3, no longer v2"]
    assert at("tag", "list", name).lines[1].split()[:3] == ["good", "v3", "3"]
    assert at("tag", "unset", "-state", name, "good").lines == [f"{name}: good removed; it was v3"]
    assert at("tag", "unset", "-state", name, "good").code == "version_not_found"


@pytest.mark.variant
def test_a_printed_time_names_its_version(
    at: Kl, name: str, put: Put, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(_pair(1, 1))
    with monkeypatch.context() as here:
        here.setenv("TZ", "Asia/Tokyo")
        time.tzset()
        shown = " ".join(at("history", name).lines[1].split()[2:4])
        done = at("tag", "set", "-state", name, "then", shown)
    time.tzset()
    assert done.lines == [f"{name}: then is v1"]


def test_diff_shows_the_last_change(at: Kl, name: str, put: Put) -> None:
    put(_pair(1, 1), _pair(2, LARGE, "correct horse"))
    done = at("diff", name, "-json")
    assert [change["address"] for change in done.json] == ["terraform_data.a"]
    assert done.json[0]["changes"] == [
        {"path": "password", "old": MASKED, "new": MASKED},
        {"path": "size", "old": 1, "new": LARGE},
    ]
    lines = at("diff", name).lines
    assert lines[2].split() == ["changed", "terraform_data.a", "size", "1", str(LARGE)]
    assert lines[-1] == "0 added, 1 changed, 0 removed"
    assert "treetop" not in " ".join(lines)


@pytest.mark.slow
def test_diff_shows_more_than_attributes(at: Kl, name: str, put: Put) -> None:
    """OpenTofu changes the registry, and adds a field that Terraform does not write."""
    put(*((CASES / f"54-from-terraform-to-opentofu/{number}.json").read_bytes() for number in "12"))
    line = at("diff", name).lines[1].split()
    assert line[:3] == ["changed", "null_resource.r[0]", "provider"]
    assert ["registry.terraform.io" in line[3], "registry.opentofu.org" in line[4]] == [True, True]

    kept = json.loads((CASES / "56-opentofu-members/state-depends-on.json").read_bytes())
    [one, *_] = kept["resources"][0]["instances"]
    put(kept, state=f"{name}-56")
    kept["serial"] += 1
    one["private"] = one.pop("skip_destroy") and "c2VjcmV0"
    put(kept, state=f"{name}-56")
    lines = at("diff", f"{name}-56").lines[1:-1]
    assert [line.split()[2:] for line in lines] == [
        ["private", "-", "-"],
        ["skip_destroy", "true", "-"],
    ]


@pytest.mark.variant
def test_diff_takes_an_apply_with_several_saves_as_one_change(
    at: Kl, name: str, place: Place, put: Put
) -> None:
    put(state(1, resource("a")))
    with place.database.connect("postgres") as conn:  # saves under one lock have one run_id
        for serial in (2, 3):
            put(state(serial, *(resource(f"n{number}") for number in range(serial))))
            conn.execute(
                "update kl_internal.state_versions as v set run_id = 'one' from kl.states as s"
                " where s.state_id = v.state_id and s.state_name = %s and v.version_no = %s",
                (name, serial),
            )
    assert at("diff", name).lines[-1] == "3 added, 0 changed, 1 removed"
    assert at("diff", name, "-from", "@1").lines[-1] == "1 added, 0 changed, 0 removed"
    assert (
        at("diff", name, "-from=current", "--to", "previous").lines[-1]
        == "1 added, 0 changed, 3 removed"
    )
    assert len(at("history", name).lines) == 3


def test_a_resource_now_and_over_time(at: Kl, name: str, put: Put) -> None:
    put(_pair(1, 1), _pair(2, 2), state(3), _pair(4, 3))
    shown = at("state", "show", "-state", name, "terraform_data.a", "-version", "v1").lines
    assert shown[0] == "address   terraform_data.a"
    assert shown[4:] == [
        "{",
        '  "id": "a",',
        f'  "password": "{MASKED}",',
        '  "size": 1,',
        '  "tags": {',
        '    "x y": [',
        "      1,",
        "      2",
        "    ]",
        "  }",
        "}",
    ]
    entries = at("state", "history", "-state", name, "terraform_data.a", "-json").json
    found = [(entry["create_version_no"], entry["status"]) for entry in entries]
    assert found == [(4, "restored"), (2, "removed"), (1, "superseded")]
    lines = at("state", "history", "-state", name, "terraform_data.a").lines
    assert lines[0] == "terraform_data.a"
    assert lines[3].split()[:2] == ["v3", "removed"]
    assert lines[4].split()[:2] == ["v2", "superseded"]
    assert lines[4].split()[-2:] == ["v3", "size"]


def test_a_move_shows_in_the_diff_and_both_histories(at: Kl, name: str, put: Put) -> None:
    put(state(1, resource("old")))
    old, new = "terraform_data.old", "terraform_data.new"
    assert at("state", "mv", old, new, "-state", name, "-actor", "bob").exit_code == 0
    _, row, total = at("diff", name).lines
    assert row.split() == ["moved", new, "(address)", old, new]
    assert total == "0 added, 0 changed, 0 removed, 1 moved"
    heading, _, move, creation = at("state", "history", "-state", name, new).lines
    assert heading == new
    assert move.endswith(f"moved from {old}")
    assert creation.startswith("v1")
    assert at("state", "history", "-state", name, old).lines[2].endswith(f"moved to {new}")


def test_graph(at: Kl, name: str, put: Put) -> None:
    put(_pair(1, 1))
    assert at("graph", "-state", name).lines == ["terraform_data.b", "└─ terraform_data.a"]
    up = at("graph", "-state", name, "terraform_data.a", "-dependents")
    assert up.lines == ["terraform_data.a", "└─ terraform_data.b"]
    nodes = at("graph", "-state", name, "-json").json
    assert nodes[1]["depends_on"] == ["terraform_data.a"]
    dot = at("graph", "-state", name, "-format", "dot").lines
    assert '  "terraform_data.b" -> "terraform_data.a";' in dot
    assert at("graph", "-state", name, "-format", "mermaid").lines == [
        *("graph LR", '  n0["terraform_data.a"]', '  n1["terraform_data.b"]', "  n1 --> n0")
    ]


def test_a_tree_ends_in_a_cycle() -> None:
    labels = {"a": "a", "b": "b (3)", "c": "c"}
    lines = _tree(labels, [("a", "b"), ("b", "a"), ("c", "b")])
    assert list(lines) == ["c", "└─ b (3)", "   └─ a", "      └─ b (3) ..."]


def test_verify_finds_damage(at: Kl, name: str, place: Place, put: Put) -> None:
    put(_pair(1, 1), _pair(2, 2))
    assert at("verify", name).lines == [f"{name}: no corruption"]
    with place.database.connect("postgres") as conn:
        conn.execute(
            "update kl_internal.objects as o set body = '{}' from kl_internal.states as s"
            " where s.id = o.state_id and s.name = %s and o.address = 'terraform_data.b'",
            (name,),
        )
    done = at("verify", name)
    assert done.exit_code == 1
    assert done.lines[1].split()[1:3] == ["v1", "terraform_data.b"]
    if "KL_STATE_URL" not in place.env:  # a state URL always names a state
        everything = at("verify", "-json")
        assert everything.exit_code == 1
        assert everything.json[name][0]["address"] == "terraform_data.b"
    at("delete", name, "--yes")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "code"),
    [
        (("history", "nowhere"), "state_not_found"),
        (("diff", "{}", "-from", "v9"), "version_not_found"),
        (("state", "show", "-state", "{}", "terraform_data.z"), "address_not_found"),
        (("state", "history", "-state", "{}", "terraform_data.a[0]"), "address_not_found"),
        (("graph", "-state", "{}", "terraform_data.z"), "address_not_found"),
        (("tag", "set", "-state", "{}", "v17"), "invalid_request"),
        (("tag", "set", "-state", "{}", "x", "v9"), "version_not_found"),
    ],
)
def test_errors(at: Kl, name: str, put: Put, args: tuple[str, ...], code: str) -> None:
    put(_pair(1, 1))
    assert at(*(arg.format(name) for arg in args)).code == code
