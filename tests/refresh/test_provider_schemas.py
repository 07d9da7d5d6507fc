"""A refresh caches a provider's schema, and handles objects that were written with another one."""

import json

import pytest

from tests.support.clouds.refreshing import (
    PLAIN,
    PROVIDER,
    SECRET_PATH,
    SOURCE,
    Refreshing,
    changes,
    error,
    thing,
    widget,
)
from tests.support.states.documents import Json, instance

pytestmark = pytest.mark.variant


def test_schemas_are_cached(at: Refreshing) -> None:
    identity = {"version": 0, "attributes": [{"name": "arn", "type": "string"}]}
    at.provider(identity_schemas={"widget_thing": identity})
    at.put(widget("a"), widget("b", provider=f"{PROVIDER}.west"))
    at.refresh()
    assert len(at.calls("GetProviderSchema")) == 1
    at.refresh()
    calls = at.calls()
    assert {call["call"] for call in calls} == {"Configure", "UpgradeResourceState", "ReadResource"}
    assert len(calls) == 6


@pytest.mark.slow
def test_a_provider_that_was_built_again(at: Refreshing) -> None:
    """A rebuilt provider has the same version, but another schema."""

    def build(name: str) -> Json:
        attributes = [
            {"name": "id", "type": "string", "computed": True},
            {"name": name, "type": "string", "optional": True},
        ]
        at.provider(schema={"version": 0, "block": {"attributes": attributes, "block_types": []}})
        return widget("a", instance({"id": "a", name: "a"}))

    for serial, name in enumerate(("name", "title"), 1):
        at.put(build(name), serial=serial)
        assert (at.refresh().status, at.instances()["a"]["attributes"][name]) == ("succeeded", "a")


def test_schema_upgrades(at: Refreshing) -> None:
    at.provider(upgrades=[{"upgraded_state_json": thing("a", size=5)}])
    at.put(widget("a", instance({"id": "a", "length": 5}, sensitive_attributes=[SECRET_PATH])))
    assert changes(at.refresh(upgrade=True)) == {"widget_thing.a": "normalized"}
    found = at.instances()["a"]
    assert (found["schema_version"], found["attributes"]["size"]) == (1, 5)
    [call] = at.calls("UpgradeResourceState")
    assert (call["version"], json.loads(call["json"])) == (0, {"id": "a", "length": 5})


@pytest.mark.slow
def test_an_object_is_not_read_after_a_failed_upgrade(at: Refreshing) -> None:
    at.provider(upgrades=[error("too old")])
    at.put(widget("a", instance({"id": "a", "length": 5})))
    result = at.refresh(upgrade=True)
    assert [(each.address, each.message) for each in result.failures] == [
        ("widget_thing.a", "too old")
    ]
    assert result.to_version_no is None
    assert at.calls("ReadResource") == []


def test_a_newer_provider_elsewhere(at: Refreshing) -> None:
    """The team may have the older provider, which refuses newer schema versions."""
    at.provider(
        identity_schemas={
            "widget_thing": {"version": 2, "attributes": [{"name": "arn", "type": "string"}]}
        },
        reads_by_id={"b": {"new_state_json": thing("b", size=2)}},
    )
    older = {"identity": {"arn": "x"}, "identity_schema_version": 1}
    at.put(widget("a", instance(thing("a"))), widget("c", instance(thing("c"), **PLAIN, **older)))
    before = at.document()
    assert at.refresh().changes == []
    assert at.document() == before
    at.put(widget("b", instance(thing("b"))), serial=2)
    [failure] = at.refresh().failures
    assert failure.message.endswith("add -upgrade")
    assert changes(at.refresh(upgrade=True)) == {"widget_thing.b": "changed"}


@pytest.mark.slow
def test_attributes_that_the_schema_lacks_are_not_sent(at: Refreshing) -> None:
    at.provider()
    at.put(widget("a", instance(thing("a") | {"removed": {"x": 1}}, **PLAIN)))
    at.refresh()
    [call] = at.calls("UpgradeResourceState")
    assert json.loads(call["json"]) == thing("a")


@pytest.mark.slow
def test_an_object_of_a_newer_provider_is_not_sent(at: Refreshing) -> None:
    at.provider()
    newer = instance(thing("newer"), schema_version=4, sensitive_attributes=[SECRET_PATH])
    at.put(widget("a"), widget("newer", newer))
    [failure] = at.refresh().failures
    assert failure.address == "widget_thing.newer"
    assert f"schema version is 4, but {SOURCE} {at.version} supports 1" in failure.message
    assert len(at.calls("UpgradeResourceState")) == 1


@pytest.mark.slow
def test_flat_attributes_of_old_terraform(at: Refreshing) -> None:
    at.provider(upgrades=[{"upgraded_state_json": thing("a")}])
    flat = {"schema_version": 0, "attributes_flat": {"id": "a", "tags.#": "1"}}
    at.put(widget("a", flat | {"sensitive_attributes": []}))
    assert changes(at.refresh(upgrade=True)) == {"widget_thing.a": "normalized"}
    [call] = at.calls("UpgradeResourceState")
    assert (call["flat"], call["json"]) == ({"id": "a", "tags.#": "1"}, "")
    found = at.instances()["a"]
    assert found["attributes"]["tags"] == ["a"]
    assert "attributes_flat" not in found
