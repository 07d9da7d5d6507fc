"""A refresh stores a drifted value only if a second read agrees."""

import pytest

from tests.support.clouds.refreshing import SCHEMA, changes, thing, widget
from tests.support.states.documents import instance

pytestmark = pytest.mark.variant

DRIFTED = {"new_state_json": thing("a", size=2)}


@pytest.mark.parametrize(
    "second",
    [thing("a"), None],
    ids=["flips back", "is gone"],
)
def test_a_value_that_the_second_read_denies_is_recorded_but_not_stored(at, second):
    at.put(widget("a"))
    at.provider(reads=[DRIFTED, {"new_state_json": second}])
    assert changes(at.refresh()) == {"widget_thing.a": "changed"}
    assert changes(at.refresh()) == {}
    assert at.drift() == {"widget_thing.a": ["size"]}
    assert at.instances()["a"]["attributes"]["size"] == 1
    assert at.versions() == [(1, "import"), (1, "refresh"), (1, "refresh")]

    at.provider()
    assert changes(at.refresh()) == {"widget_thing.a": "settled"}


def test_only_the_drifted_arguments_must_agree(at):
    at.put(widget("a"))
    at.provider(reads=[DRIFTED, {"new_state_json": thing("a", size=2, tags=["b"])}])
    at.refresh()
    assert at.instances()["a"]["attributes"] == thing("a", size=2)


def test_noise_costs_no_second_read(at):
    etag = {"name": "etag", "type": "string", "computed": True}
    block = {"attributes": [*SCHEMA["block"]["attributes"], etag]}
    at.put(widget("a", instance(thing("a", etag="1", tags=["a", "b"]), schema_version=1)))
    noisy = thing("a", etag="2", tags=["b", "a"], secret="")
    at.provider(schema=SCHEMA | {"block": block}, reads=[{"new_state_json": noisy}])
    assert changes(at.refresh()) == {"widget_thing.a": "computed"}
    assert len(at.calls("ReadResource")) == 1
