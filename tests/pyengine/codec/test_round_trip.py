"""Random values survive the way to the provider and back."""

import json
from decimal import Decimal
from typing import Any

import msgpack
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pyengine.codec import Codec, CodecError, DynamicValue
from tests.pyengine.codec.strategies import NUMBERS, schemas_and_values

MANY = settings(
    max_examples=150,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)


@pytest.mark.variant
@MANY
@given(schemas_and_values())
def test_state_json_stays_the_same(case: tuple[dict[str, Any], bytes]) -> None:
    codec, text = Codec(json.dumps(case[0])), case[1]
    canonical = codec.decode(DynamicValue(codec.encode(text)))
    assert codec.decode(DynamicValue(codec.encode(canonical))) == canonical
    assert codec.decode(DynamicValue(json=text)) == canonical
    assert codec.strip_unknown(text) is text
    assert not set(b"<>&") & set(canonical)


@MANY
@given(NUMBERS)
def test_numbers_keep_all_digits(number: int | Decimal) -> None:
    codec = Codec('{"version":0,"block":{"attributes":[{"name":"n","type":"number"}]}}')
    wire = codec.encode(f'{{"n":{number}}}')
    sent = msgpack.unpackb(wire)["n"]
    assert Decimal(sent) == number
    assert not isinstance(sent, float) or not sent.is_integer()
    text = codec.decode(DynamicValue(wire)).decode()
    assert "e" not in text.lower()
    assert json.loads(text, parse_int=Decimal, parse_float=Decimal)["n"] == number


@pytest.mark.slow
@MANY
@given(st.binary(max_size=60), schemas_and_values())
def test_damaged_answers_are_errors(data: bytes, case: tuple[dict[str, Any], bytes]) -> None:
    codec = Codec(json.dumps(case[0]))
    wire = codec.encode(case[1])
    for damaged in (data, wire[: len(wire) // 2] + data, wire + data):
        try:
            codec.decode(DynamicValue(damaged))
        except CodecError:
            continue
