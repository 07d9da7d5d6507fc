"""Which planned updates change only the value of a default tag that the settings name."""

from types import SimpleNamespace

import msgpack
import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.planning.concurrency.retags import is_unbound_retag
from pyengine.client.terraform.plan import PlannedChange

UNKNOWN = msgpack.ExtType(0, b"\0")
ANN, BOB = {"by": "ann", "team": "red"}, {"by": "bob", "team": "red"}
AWS = {"tags": None, "tags_all": ANN, "size": 1, "etag": "1"}
GOOGLE = {"labels": None, "terraform_labels": ANN, "effective_labels": ANN | {"goog": "x"}}
RELABELLED = {"terraform_labels": BOB, "effective_labels": BOB | {"goog": "x"}}


@pytest.fixture
def is_retag(tmp_path):
    (tmp_path / "main.tf").write_text('resource "thing" "a" { size = var.size }')
    configuration = Configuration(tmp_path, tmp_path / ".terraform", tofu=False)

    def judge(before, updates, unbound=("tags.by", "labels.by")):
        change = PlannedChange(
            address="thing.a",
            deposed="",
            actions=("update",),
            moved_from=None,
            is_import=False,
            is_tainted=False,
            updated=frozenset(updates),
            forced_by=frozenset(),
            before=before,
            after=before | updates,
            detail=None,
            unknown_paths=frozenset(name for name in updates if updates[name] == UNKNOWN),
        )
        settings = SimpleNamespace(unbound_attributes=unbound)
        root = SimpleNamespace(configuration=configuration, settings=settings)
        return is_unbound_retag(root, change)

    return judge


@pytest.mark.parametrize(
    ("before", "updates"),
    [
        (AWS, {"tags_all": BOB}),
        (AWS | {"tags": {"by": "ann"}}, {"tags": {}, "tags_all": BOB}),
        (AWS, {"tags_all": BOB, "etag": UNKNOWN}),
        (GOOGLE, RELABELLED),
    ],
    ids=["tag", "after a refresh", "computed attribute", "label"],
)
def test_another_value_of_a_listed_key_is_a_retag(is_retag, before, updates):
    assert is_retag(before, updates)


@pytest.mark.parametrize(
    ("before", "updates"),
    [
        (AWS, {"tags_all": BOB | {"team": "blue"}}),
        (AWS, {"tags_all": BOB | {"cost": "42"}}),
        (AWS, {"tags_all": {"team": "red"}}),
        (AWS | {"tags_all": {"team": "red"}}, {"tags_all": BOB}),
        (AWS, {"tags": {"by": "bob"}, "tags_all": BOB}),
        (AWS, {"tags_all": BOB, "size": 2}),
        (AWS, {"tags_all": BOB, "size": UNKNOWN}),
        (AWS, {"tags_all": UNKNOWN}),
        (GOOGLE, RELABELLED | {"labels": {"by": "bob"}}),
        (GOOGLE, RELABELLED | {"terraform_labels": {"by": "bob"}}),
    ],
    ids=[
        "another tag",
        "new tag",
        "removed key",
        "added key",
        "own tag",
        "argument",
        "unknown argument",
        "unknown tags",
        "own label",
        "removed label",
    ],
)
def test_anything_else_is_work(is_retag, before, updates):
    assert not is_retag(before, updates)


@pytest.mark.parametrize("unbound", [(), ("tags",), ("var.by",), ("labels.by",), ("tags.b",)])
def test_the_setting_must_name_the_key(is_retag, unbound):
    assert not is_retag(AWS, {"tags_all": BOB}, unbound)
