"""An unknown value can hide an edit only if the configuration sets it."""

import json
from types import SimpleNamespace

import msgpack
import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.planning.concurrency.unknown_arguments import find_unknown_arguments

UNKNOWN = msgpack.ExtType(0, b"\0")
ONLY_UID = {"name": "known", "uid": UNKNOWN}
WITH_NAME = {"name": UNKNOWN, "uid": UNKNOWN}
DYNAMIC = 'dynamic "part" {\nfor_each = var.parts\ncontent { name = part.value }\n}'


def unknown_arguments(directory, planned):
    configuration = Configuration(directory, directory / ".terraform", tofu=False)
    change = SimpleNamespace(
        node=node_of("thing.a"), actions=("create",), after={"part": planned}, detail=None
    )
    return find_unknown_arguments(SimpleNamespace(configuration=configuration), change)


@pytest.mark.parametrize(
    ("body", "planned", "expected"),
    [
        ('part { name = lower("A") }', [ONLY_UID], {}),
        ('part = { name = lower("A") }', ONLY_UID, {}),
        ('part {\ninner { name = lower("A") }\n}', [{"inner": [ONLY_UID]}], {}),
        (DYNAMIC, [ONLY_UID], {}),
        ("part { name = thing.b.id }", [WITH_NAME], {"part": True}),
        ("part = { name = thing.b.id }", UNKNOWN, {"part": True}),
        ('part { name = "${thing.b.id}-a" }', [WITH_NAME], {"part": False}),
        (
            "part {\ninner { name = lower(thing.b.id) }\n}",
            [{"inner": [WITH_NAME]}],
            {"part": False},
        ),
        ("part = { (var.key) = lower(thing.b.id) }", ONLY_UID, {"part": False}),
        ("part = { a = merge(thing.b.tags) }[var.key]", ONLY_UID, {"part": False}),
        (DYNAMIC, [WITH_NAME], {"part": False}),
        (DYNAMIC, UNKNOWN, {"part": False}),
    ],
)
def test_native_syntax(tmp_path, body, planned, expected):
    (tmp_path / "main.tf").write_text(f'resource "thing" "a" {{\n{body}\n}}\n')
    assert unknown_arguments(tmp_path, planned) == expected


@pytest.mark.parametrize(("planned", "expected"), [(ONLY_UID, {}), (WITH_NAME, {"part": False})])
def test_json_syntax(tmp_path, planned, expected):
    block = {"part": [{"name": "${lower(thing.b.id)}"}]}
    (tmp_path / "main.tf.json").write_text(json.dumps({"resource": {"thing": {"a": block}}}))
    assert unknown_arguments(tmp_path, [planned]) == expected
