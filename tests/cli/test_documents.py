"""Documents and outputs: state pull, state push, output. Over SQL and over HTTP."""

import io
import json
import os
import sys
from pathlib import Path

import pytest

from tests.support.processes.client import Kl, Place, Put
from tests.support.states.documents import ENCRYPTED, OTHER_LINEAGE, resource, state


@pytest.mark.parametrize("place", ["sql", "http"], indirect=True)  # neither is a variant
def test_pull_returns_what_was_pushed(
    at: Kl, name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [f"n{number:04}" for number in range(2500)]
    document = state(2**64 - 1, *(resource(each) for each in names))
    stdin = io.TextIOWrapper(io.BytesIO(json.dumps(document).encode()))
    monkeypatch.setattr(sys, "stdin", stdin)
    done = at("state", "push", "-", "-state", name, "-json")
    assert (done.exit_code, done.err) == (0, "")
    assert (done.json["outcome"], done.json["version_no"]) == ("written", 1)
    assert at("state", "pull", name).json == document

    (tmp_path / "link").symlink_to("file")
    assert at("state", "pull", name, "-o", "link").out == b""
    assert json.loads((tmp_path / "file").read_bytes()) == document
    assert (tmp_path / "file").stat().st_mode & 0o777 == 0o600
    again = at("state", "push", "file", "-state", name)
    assert again.out.decode() == f"{name}: unchanged, version v1, serial {2**64 - 1}\n"


@pytest.mark.variant
def test_a_pull_can_write_to_a_pipe_without_a_path(at, name, put):
    put(ENCRYPTED)
    read_end, write_end = os.pipe()
    done = at("state", "pull", name, "-o", f"/dev/fd/{write_end}")
    os.close(write_end)
    with os.fdopen(read_end, "rb") as pipe:
        assert pipe.read() == ENCRYPTED, done.err


def test_a_failed_pull_leaves_the_file_alone(at: Kl, name: str, tmp_path: Path) -> None:
    (tmp_path / "kept.json").write_text("kept")
    assert at("state", "pull", name, "-o", "kept.json").code == "state_not_found"
    assert (tmp_path / "kept.json").read_text() == "kept"
    assert [path.name for path in tmp_path.iterdir()] == ["kept.json"]
    assert at("state", "pull", name, "-o", "no/such/folder").code in (
        "output_failed",
        "state_not_found",
    )


@pytest.mark.variant
def test_an_encrypted_document_comes_out_byte_for_byte(at: Kl, name: str, put: Put) -> None:
    put(ENCRYPTED)
    assert at("state", "pull", name).out == ENCRYPTED
    assert "encrypted" in at("status", name).lines[1]
    assert at("state", "rm", "-state", name, "a.b").code == "unsupported_capability"


@pytest.mark.parametrize("body", [b"", b"[]", b'{"version": 3}', b'{"version": 4}x', b"\xff"])
def test_a_document_that_is_not_a_state_is_refused(
    at: Kl, name: str, tmp_path: Path, body: bytes
) -> None:
    (tmp_path / "s.json").write_bytes(body)
    assert at("state", "push", "s.json", "-state", name).code == "invalid_request"
    assert at("status", name).code == "state_not_found"


def test_force_accepts_an_older_serial_and_another_lineage(at: Kl, name: str, put: Put) -> None:
    put(state(5))
    for document in (state(4, resource("x")), state(9, lineage=OTHER_LINEAGE)):
        Path("old.json").write_text(json.dumps(document))
        assert at("state", "push", "old.json", "-state", name).code == "state_serial_conflict"
        assert at("state", "push", "old.json", "-state", name, "-force").exit_code == 0
        assert at("state", "pull", name).json == document


def test_source_apply_needs_an_administrator(at: Kl, name: str, place: Place, put: Put) -> None:
    put(state(1))
    done = at("state", "push", "state.json", "-state", f"{name}2", "-source", "apply")
    if "KL_STATE_URL" in place.env:  # a server without --auth lets everybody do everything
        assert done.exit_code == 0
    else:
        assert done.code == "forbidden"


@pytest.mark.slow
def test_a_version_has_many_names(at: Kl, name: str, put: Put) -> None:
    put(state(3, resource("a")), state(7, resource("b")))
    version_id = at("status", name, "-json").json["current_version"]["version_id"]
    at("tag", "set", "-state", name, "good", "v1")
    names = {"current": 7, "previous": 3, "@1": 3, "v1": 3, "7": 7, "good": 3, version_id[:13]: 7}
    found = {ref: at("state", "pull", name, "-version", ref).json["serial"] for ref in names}
    assert found == names
    assert at("state", "pull", name, "-version", "v3").code == "version_not_found"


def test_outputs(at: Kl, name: str, put: Put) -> None:
    """tests/acceptance/test_outputs.py compares all kinds of values with Terraform."""
    outputs = {
        "word": {"value": "a\x1b[31m", "type": "string"},
        "ports": {"value": [80, 443], "type": ["list", "number"]},
        "key": {"value": "hunter2", "type": "string", "sensitive": True},
    }
    put(state(1, outputs=outputs))
    lines = ["key = <sensitive>", "ports = tolist([", "  80,", "  443,", "])"]
    assert at("output", "-state", name).lines == [*lines, r'word = "a\u001b[31m"']
    assert at("output", "-state", name, "key").lines == ['"hunter2"']
    assert at("output", "-state", name, "-json", "ports").out == b"[80,443]\n"
    assert at("output", "-state", name, "-json").json["key"]["value"] == "hunter2"
    assert at("output", "-state", name, "-raw", "key").out == b"hunter2"
    assert "use -json" in at("output", "-state", name, "-raw", "ports").err
    assert at("output", "-state", name, "nope").code == "address_not_found"
    put(state(2))
    assert at("output", "-state", name).err == f"kl: state {name} has no outputs\n"
    put(ENCRYPTED)
    assert at("output", "-state", name).code == "unsupported_capability"
