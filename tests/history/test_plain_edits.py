"""The shortcuts that tell edits from bookkeeping agree with the comparison of normalized values."""

import json
from itertools import combinations

import pytest

_SCALARS = [None, "", False, True, 0, 0.0, 1, 1.0, "0", "a", "b", " a"]
# The last two have the same normalized form.
_DOCUMENTS = ['{"a":1}', ' { "a": 1 }', "{broken", '["Statement"]', '"Statement"']
_LISTS = [[], ["a", "b"], ["b", "a"], [{"a": 1}], [{"a": 1, "b": 2}]]
_MAPS = [
    {},
    *({"a": value} for value in (None, "", False, 0, 1, "b", '{"a":1}', '{"a": 1}', {"b": 1})),
    {"a": 1, "b": 2},
    *({"tags": value, "tags_all": {}} for value in "ab"),
]
_PAIRS = [
    {"before": before, "after": after}
    for before, after in combinations([*_SCALARS, *_DOCUMENTS, *_LISTS, *_MAPS], 2)
]
_COMPUTED = {"attributes": [{"name": "a", "type": "number", "computed": True}]}


def _attribute(name="x", **schema):
    return {"attributes": [{"name": name, **schema}]}


# The name of an argument, and the schema of its resource type.
_ARGUMENTS = {
    "no schema": ("x", None),
    "a map": ("x", _attribute(type=["map", "string"], optional=True, computed=True)),
    "a set": ("x", _attribute(type=["set", "string"], optional=True)),
    "an object": ("x", _attribute(type=["object", {"a": "number"}], optional=True)),
    "computed default tags": ("tags_all", _attribute("tags_all", type="map", computed=True)),
    "computed": ("x", _attribute(type="string", computed=True)),
    "a nested attribute": ("x", _attribute(nested_type=_COMPUTED | {"nesting": "SINGLE"})),
    "a block": (
        "x",
        {"block_types": [{"type_name": "x", "nesting": "SINGLE", "block": _COMPUTED}]},
    ),
}
_JUDGE = """
    select
        pair.value::text,
        kl_internal.is_edit(old, new, %(schema)s, null),
        kl_internal.has_no_edit(old.document -> 'attributes', new.document -> 'attributes')
    from jsonb_array_elements(%(pairs)s) as pair
    cross join jsonb_populate_record(null::kl_internal.identities, jsonb_set(
        '{"document": {"attributes": {}}}', %(path)s, pair.value -> 'before'
    )) as old
    cross join jsonb_populate_record(null::kl_internal.identities, jsonb_set(
        '{"document": {"attributes": {}}}', %(path)s, pair.value -> 'after'
    )) as new
"""
_NO_SHORTCUT = """
    create or replace function kl_internal.is_plain_edit(
        p_before jsonb, p_after jsonb, p_schema jsonb
    )
    returns boolean language sql return false
"""


@pytest.mark.variant
@pytest.mark.parametrize(
    "argument",
    [
        pytest.param(name, marks=() if name == "no schema" else pytest.mark.slow)
        for name in _ARGUMENTS
    ],
)
def test_the_shortcuts_change_no_result(owner_conn, argument):
    name, schema = _ARGUMENTS[argument]
    parameters = {
        "path": ["document", "attributes", name],
        "schema": schema and json.dumps(schema),
        "pairs": json.dumps(_PAIRS),
    }
    judged = owner_conn.execute(_JUDGE, parameters).fetchall()
    assert len(judged) == len(_PAIRS)
    assert [pair for pair, is_edit, has_no_edit in judged if is_edit and has_no_edit] == []
    owner_conn.execute(_NO_SHORTCUT)
    assert judged == owner_conn.execute(_JUDGE, parameters).fetchall()


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("t3.small", "t3.large"),
        (7, 0),
        (None, True),
        (None, {"team": "shop"}),
        ({"team": "shop"}, {"team": "shop", "stage": "prod"}),
        ({"team": "shop"}, {}),
    ],
)
def test_a_usual_edit_needs_no_normalizing(owner_conn, before, after):
    query = "select kl_internal.is_plain_edit(%s, %s, null)"
    assert owner_conn.execute(query, (json.dumps(before), json.dumps(after))).fetchone() == (True,)
