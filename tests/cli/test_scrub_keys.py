"""kl scrub with a secret of several lines, from a file or pasted at the prompt."""

import base64
import io
import json
import os
import random
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from textwrap import indent

import pytest

from tests.support.modules.terraform import environment
from tests.support.states.documents import instance, resource, state

# As long as an RSA key of 4,096 bits.
BODY = base64.encodebytes(random.Random(1).randbytes(2350)).decode()
KEY = f"-----BEGIN TEST KEY-----\n{BODY}-----END TEST KEY-----\n"


@pytest.fixture
def scrub(kl, backend, monkeypatch):
    def run(text):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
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


def _marked(text):
    """Return a paste as a terminal with bracketed paste sends it."""
    return "\x1b[200~" + text.replace("\n", "\r") + "\x1b[201~"


def _read_screen(terminal):
    screen = b""
    with suppress(OSError):  # Linux reports the end as an error
        while output := terminal.read(1 << 16):
            screen += output
    return screen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("secret", "keys", "kind"),
    [
        pytest.param(KEY, _marked(KEY) + "\r", "xterm", id="marked key", marks=pytest.mark.quick),
        pytest.param(KEY, KEY.replace("\n", "\r"), "dumb", id="unmarked key"),
        pytest.param("first line\n\tlast", "first line\n\tlast\n", "xterm", id="lines"),
        pytest.param("first line\nlast", "first line\nlast\x04", "xterm", id="ctrl-d"),
        pytest.param(BODY.encode().hex(), BODY.encode().hex() + "\n", "xterm", id="long"),
        pytest.param("hunter22", "no\x15hunteré\x7f22\n", "xterm", id="corrected"),
        pytest.param("hunter23", "hunter3\x1b[D2\n", "xterm", id="arrow"),
    ],
)
def test_the_prompt_reads_everything_and_shows_nothing(backend, secret, keys, kind):
    _leak(backend, text=secret)
    ours, theirs = os.openpty()
    command = [Path(sys.executable).with_name("kl"), "scrub", backend.name, "-yes"]
    variables = environment(KL_STATE_URL=backend.server.url, TERM=kind)
    with (
        subprocess.Popen(command, stdin=theirs, stderr=theirs, env=variables) as process,
        os.fdopen(ours, "r+b", buffering=0) as terminal,
        ThreadPoolExecutor() as pool,
    ):
        os.close(theirs)
        prompt = b""
        while b"String to search for" not in prompt:
            prompt += terminal.read(1000)
        screen = pool.submit(_read_screen, terminal)
        terminal.write(keys.encode())
        assert process.wait(timeout=60) == 0
        assert secret[:6].encode() not in screen.result()
    assert _remaining(backend) == {"text": "(scrubbed)\n" if secret == KEY else "(scrubbed)"}
