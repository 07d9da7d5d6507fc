"""Outputs as a document may have them, and whether Terraform can load each."""

_OBJECT = ["object", {"a": "string"}]
_TYPED = {"value": "a", "type": "string"}
READABLE = [
    ([1, True, None], ["list", "string"]),
    ({"a": ["1e3", 2]}, ["map", ["set", "number"]]),
    ([False, "1"], ["tuple", ["bool", "bool"]]),
    ([None, _TYPED], ["tuple", ["dynamic", "dynamic"]]),
    ({}, _OBJECT),
    ({"a": "\0"}, [*_OBJECT, ["a"]]),
    ({}, ["object", None]),
    ([], ["tuple", None]),
    (_TYPED, ["object", {"value": "string", "type": "string"}]),
]
UNREADABLE = [
    ("a", "STRING"),
    (None, ["list", ["object", {"a": "any"}]]),
    ([], "list"),
    ([], ["list", "string", 1]),
    ([], []),
    ("a", None),
    ("a", "dynamic"),
    ({}, "string"),
    ("x", "number"),
    (1, "bool"),
    ({"b": 1}, _OBJECT),
    ([{"a": []}], ["list", _OBJECT]),
    ([1, 2], ["tuple", ["string"]]),
    ([], ["map", "string"]),
]
CASES = [
    *(({"value": value, "type": kind}, True) for value, kind in READABLE),
    *(({"value": value, "type": kind}, False) for value, kind in UNREADABLE),
    ({"Value": "a", "TYPE": "string"}, True),
    ({"value": "a"}, False),
    ({"type": "string"}, False),
    (_TYPED | {"sensitive": "true"}, False),
]
