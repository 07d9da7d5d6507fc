"""kl scrub with a secret of several lines, from a file or pasted at the prompt."""

import base64
import io
import json
import os
import random
import subprocess
import sys
from pathlib import Path
from textwrap import indent

import pytest

from tests.support.documents import instance, resource, state
from tests.support.terraform import environment

# As long as an RSA key of 4,096 bits.
BODY = base64.encodebytes(random.Random(1).randbytes(2350)).decode()
KEY = f"-----BEGIN TEST KEY-----\n{BODY}-----END TEST KEY-----\n"


@pytest.fixture
def scrub(kl, backend, monkeypatch):
    def run(text):
        monkeypatch.setattr("sys.stdin", io.StringIO(text))
        return kl("scrub", backend.name, "-yes", "-state-url", backend.server.url)

    return run


def _leak(backend, **attributes):
    marks = [[{"type": "get_attr", "value": name}] for name in attributes if name != "id"]
    backend.post(state(1, resource("a", instance(attributes, sensitive_attributes=marks))))
    backend.post(state(2))


def _remaining(backend):
    return backend.get("v1").json()["resources"][0]["instances"][0]["attributes"]


def test_a_key_is_replaced_in_any_layout(scrub, backend):
    _leak(
        backend,
        yaml=f"key: |\n{indent(KEY, '  ')}port: 1",
        nested=json.dumps(indent(KEY, "\t")),
        windows=KEY.replace("\n", "\r\n"),
        body=BODY.replace("\n", ""),
        other=KEY.replace(BODY, "another\n"),
    )
    assert scrub(KEY).exit_code == 0
    assert _remaining(backend) == {
        "yaml": "key: |\n  (scrubbed)\nport: 1",
        "nested": json.dumps("\t(scrubbed)\n"),
        "windows": "(scrubbed)\r\n",
        "body": "(scrubbed)",
        "other": KEY.replace(BODY, "another\n"),
    }


@pytest.mark.variant
def test_the_layout_of_the_input_does_not_matter(scrub, backend):
    _leak(backend, text="first line\nsecond line")
    assert scrub("\r\n  first line \r\n  second line\r\n\r\n").exit_code == 0
    assert _remaining(backend) == {"text": "(scrubbed)"}


def test_a_truncated_key_is_refused(scrub, backend):
    _leak(backend, pem=KEY)
    assert "without an END line" in scrub(KEY.splitlines()[0]).err
    assert _remaining(backend) == {"pem": KEY}


def test_other_sensitive_attributes_are_named(scrub, backend):
    _leak(backend, id="a", pem="first encoding", openssh="second encoding", unset="")
    assert scrub("first encoding").err.endswith("kl:   terraform_data.a: openssh\n")
    assert scrub("second encoding").err == ""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("secret", "keys", "expected"),
    [
        pytest.param(KEY, KEY.replace("\n", "\r"), "(scrubbed)\n", id="key"),
        pytest.param("first line\nlast", "first line\nlast\x04", "(scrubbed)", id="lines"),
        pytest.param(BODY.encode().hex(), BODY.encode().hex() + "\n", "(scrubbed)", id="long"),
        pytest.param("hunter22", "no\x15hunteré\x7f22\n", "(scrubbed)", id="corrected"),
        pytest.param("hunter22", "hunter2\x1b[D2\n", "hunter22", id="arrow"),
    ],
)
def test_the_prompt_reads_everything_or_fails(backend, secret, keys, expected):
    _leak(backend, text=secret)
    ours, theirs = os.openpty()
    command = [Path(sys.executable).with_name("kl"), "scrub", backend.name, "-yes"]
    variables = environment(KL_STATE_URL=backend.server.url)
    with (
        subprocess.Popen(command, stdin=theirs, stderr=theirs, env=variables) as process,
        os.fdopen(ours, "r+b", buffering=0) as terminal,
    ):
        os.close(theirs)
        assert b"String to search for" in terminal.read(100)
        terminal.write(keys.encode())
        has_failed = process.wait(timeout=60) != 0
        assert secret[:6].encode() not in terminal.read(1000)
    assert has_failed == (expected == secret)
    assert _remaining(backend) == {"text": expected}
