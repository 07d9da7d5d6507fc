"""Random state documents with all that the format allows, and versions that follow each other."""

import json
import re

from hypothesis import strategies as st

from tests.support.states.documents import BUILTIN, Json, state

_TEXTS = (
    "", " ", "\0", "a\0b", "\\", "\\u0000", "\ud800", "\udfff", "😀", "\u2028", "</script>&",
    "\x7f\x07", '"', "${x}",
    "%{if}", "$${", "1e999", "null", "e\u0301", "\ufeff", "\uffff", "\U0010ffff",
)  # fmt: skip
_NUMERALS = (
    "0", "-0", "-1", "1.10", "1E5", "1e+21", "-1.5e-7", "9007199254740993", "18446744073709551616",
    "1e400", "1e131073", "-1e-400", "123456789012345678901234567890.123", "1" * 400,
    "0." + "0" * 1100 + "7",
)  # fmt: skip
_NUMERAL = re.compile(r'"numeral ([^"]*)"')

texts = st.sampled_from(_TEXTS) | st.text(st.characters(exclude_categories=()), max_size=6)
scalars = st.none() | st.booleans() | texts | st.sampled_from([f"numeral {n}" for n in _NUMERALS])
values = st.recursive(
    scalars,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(texts, inner, max_size=2),
    max_leaves=6,
)
members = st.dictionaries(texts, values, max_size=2)
keys = st.integers(-(2**62), 2**70) | texts | st.integers(0, 3).map(lambda n: f"{n}" * 3000)

_steps = st.builds(lambda value: {"type": "get_attr", "value": value}, texts)
_instances = st.fixed_dictionaries(
    {"schema_version": st.sampled_from([0, 1, 2**64 - 1])},
    optional={
        "attributes": members,
        "attributes_flat": st.dictionaries(texts, texts, max_size=2),
        "sensitive_attributes": st.lists(st.lists(_steps, min_size=1, max_size=2), max_size=3),
        "status": st.just("tainted"),
        "private": st.sampled_from(["", "e30=", "e3\n0="]),
        "identity": members,
        "provider": st.just(BUILTIN + '.al["eu"]'),
        "dependencies": st.lists(
            st.sampled_from(["a.b", "data.a.b", "module.m.a.b", "ephemeral.a.b"]), max_size=3
        ),
        "depends_on": st.lists(st.sampled_from(["a.b", 'module.m["k"].a.b[0]']), max_size=2),
        "create_before_destroy": st.booleans(),
        "future": values,
    },
)
_headers = st.fixed_dictionaries(
    {
        "mode": st.sampled_from(["managed", "data"]),
        "type": st.sampled_from(["a", "output", "widget_thing"]),
        "name": st.sampled_from(["b", "b2", "b_", "né"]),
        "provider": st.sampled_from([BUILTIN, "provider.aws"]),
    },
    optional={
        "module": st.sampled_from(["module.m", 'module.m["a.b"].module.n[0]']),
        "future": values,
    },
)
_outputs = st.dictionaries(
    st.sampled_from(["o", "é", "a b", 'q"\u2028']),
    st.fixed_dictionaries({"value": values}, optional={"sensitive": st.booleans()}).map(
        lambda output: output | {"type": _type_of(output["value"])}
    ),
    max_size=2,
)


@st.composite
def histories(draw: st.DrawFn) -> list[bytes]:
    """Draw documents with rising serials. They have many objects in common."""
    headers = draw(
        st.lists(
            _headers,
            max_size=3,
            unique_by=lambda h: (h.get("module"), h["mode"], h["type"], h["name"]),
        )
    )
    places = [
        (
            header,
            {} if key is None else {"index_key": key},
            {} if deposed is None else {"deposed": deposed},
        )
        for header in headers
        for key in draw(st.lists(st.none() | keys, min_size=1, max_size=2, unique_by=repr))
        for deposed in draw(st.sampled_from([[None], [None, "deadbeef"], ["00000001", "00000002"]]))
    ]
    contents = [draw(st.lists(_instances, min_size=1, max_size=2)) for _ in places]
    documents = []
    for serial in range(1, draw(st.integers(2, 4)) + 1):
        resources = [
            header | {"instances": [key | deposed | draw(st.sampled_from(choices))]}
            for (header, key, deposed), choices in zip(places, contents, strict=True)
            if draw(st.integers(0, 4))
        ]
        top = {"outputs": draw(_outputs), "future": draw(values)}
        documents.append(_encoded(state(serial, *draw(st.permutations(resources)), **top)))
    return documents


def _type_of(value: object) -> object:
    if isinstance(value, list):
        return ["tuple", [_type_of(each) for each in value]]
    if isinstance(value, dict):
        return ["object", {key: _type_of(each) for key, each in value.items()}]
    if isinstance(value, str):
        return "number" if value.startswith("numeral ") else "string"
    return "dynamic" if value is None else "bool"


def _encoded(document: Json) -> bytes:
    return _NUMERAL.sub(r"\1", json.dumps(document, indent=1)).encode()
