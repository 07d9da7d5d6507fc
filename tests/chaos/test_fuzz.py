"""Damaged documents, configurations and answers of providers are read, or refused with a reason.

Nothing crashes. tests/server/test_openapi.py does the same for requests to every route.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pyengine import statefile
from pyengine.client.configuration.syntax.directory import read_file
from pyengine.codec import Codec, CodecError, DynamicValue
from pyengine.errors import KilolockError
from tests.support.modules.constructs import TERRAFORM
from tests.support.modules.constructs_opentofu import OPENTOFU
from tests.support.modules.scoped_plans import files_of

CASES = Path(__file__).parents[1] / "cases"
DOCUMENTS = [path.read_bytes() for path in sorted(CASES.glob("*/*.json"))]
PIECES = [b'"', b"\\", b"{", b"}", b"[", b"]", b",", b"\n", b"\0", b"\xff", b"${", b"%{", b"<<E\n",
          b"null", b"1e999", b"-0", b"\xef\xbb\xbf", b"\\ud800", b"/*", b"#", b"=",
          # In MessagePack: null, infinity, an unknown value, a long list, a long map.
          b"\xc0", b"\xca\x7f\x80\0\0", b"\xd4\0\0", b"\xdd\x7f\0\0\0",
          b"\xdf\x7f\0\0\0"]  # fmt: skip

CONFIGURATIONS = [
    file
    for construct in (*TERRAFORM.values(), *OPENTOFU.values())
    for file in files_of(construct.text, 2).items()
]
NATIVE = [text.encode() for name, text in CONFIGURATIONS if not name.endswith(".json")]
JSON = [text.encode() for name, text in CONFIGURATIONS if name.endswith(".json")]

SCENARIOS = [
    text
    for path in sorted(CASES.glob("*/scenario.json"))
    if "_msgpack_hex" in (text := path.read_text("utf-8"))
]
CODECS = [Codec(json.dumps(json.loads(text)["schema"])) for text in SCENARIOS]
ANSWERS = [
    bytes.fromhex(answer)
    for text in SCENARIOS
    for answer in re.findall(r'_msgpack_hex": "(\w+)"', text)
]


def _decode(answer: bytes) -> None:
    """Decode what a provider answers with each schema."""
    for codec in CODECS:
        with suppress(CodecError):
            codec.decode(DynamicValue(answer))


@st.composite
def _damaged(draw: st.DrawFn, samples: list[bytes]) -> bytes:
    """Replace some places of a sample by pieces that mean something, or by other parts of it."""
    text = draw(st.sampled_from(samples))
    for _ in range(draw(st.integers(1, 4))):
        start, end, source = (draw(st.integers(0, len(text))) for _ in range(3))
        length = draw(st.integers(0, 40))
        piece = draw(st.sampled_from([*PIECES, text[source : source + length]]))
        text = text[:start] + piece + text[min(start + end % 8, len(text)) :]
    return text


@pytest.mark.slow
@pytest.mark.parametrize(
    "examples", [pytest.param(300), pytest.param(10_000, marks=pytest.mark.chaos)]
)
@pytest.mark.parametrize(
    ("read", "samples"),
    [
        (statefile.split, DOCUMENTS),
        (partial(read_file, "main.tf"), NATIVE),
        (partial(read_file, "main.tf.json"), JSON),
        (_decode, ANSWERS),
    ],
)
def test_damage_is_read_or_refused(
    read: Callable[[bytes], object], samples: list[bytes], examples: int
) -> None:
    @given(text=_damaged(samples))
    @settings(max_examples=examples, deadline=None, suppress_health_check=list(HealthCheck))
    def attempt(text: bytes) -> None:
        with suppress(KilolockError):
            read(text)

    attempt()
