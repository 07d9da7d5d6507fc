"""Objects of a provider that is made with a framework of somebody else, over protocol 6."""

import sys
from typing import Any

import pytest

from tests.provider_stub.install import install_program
from tests.support.clouds.refreshing import Refreshing, changes
from tests.support.states.documents import Json

pytestmark = pytest.mark.variant

SOURCE = "registry.terraform.io/acme/box"
PROVIDER = f'provider["{SOURCE}"]'
ATTRIBUTES: Json = {
    "any": {"value": [1, "a", None], "type": ["tuple", ["number", "string", "dynamic"]]},
    "id": "b-1",
    "keys": {"k": {"pin": 1234567890123456789012, "text": None}},
    "names": ["b", "a"],
    "on": True,
    "password": "p",
    "port": [{"no": 10}, {"no": 2}],
    "size": 0.1,
    "steps": [3, 1.5, 3],
}


def _item(act: str, **members: Any) -> Json:  # noqa: ANN401 - any JSON
    pin = [
        {"type": "get_attr", "value": "keys"},
        {"type": "index", "value": {"value": "k", "type": "string"}},
        {"type": "get_attr", "value": "pin"},
    ]
    instance = {
        "schema_version": 1,
        "sensitive_attributes": [pin, [{"type": "get_attr", "value": "password"}]],
        "attributes": ATTRIBUTES | {"act": act},
    }
    block = {"mode": "managed", "type": "box_item", "name": act, "provider": PROVIDER}
    return block | {"instances": [instance | members]}


def _put(at: Refreshing, *items: Json) -> None:
    command = [sys.executable, "-m", "tests.provider_stub.framework"]
    install_program(at.mirror, command, source=SOURCE, version=at.version)
    at.put(*items)
    at.configure(PROVIDER, {"shelf": {"env": "SHELF"}})


def test_all_kinds_of_values(at: Refreshing) -> None:
    items = _item("same", private="cHJpdmF0ZQ=="), _item("warn"), _item("big"), _item("null")
    _put(at, *items)
    result = at.refresh({"SHELF": "top"})
    assert changes(result) == {
        "box_item.big": "changed",
        "box_item.null": "deleted",
        "box_item.same": "normalized",
    }
    assert [warning.message for warning in result.warnings] == ["look out at size: it is old"]
    found = at.instances()
    assert found["big"]["attributes"] != ATTRIBUTES | {"act": "big"}
    assert found["warn"]["attributes"] == ATTRIBUTES | {"act": "warn"}
    assert found["same"]["private"] == "cHJpdmF0ZSs="  # this provider adds a "+"


def test_failures(at: Refreshing) -> None:
    _put(at, *map(_item, ("same", "error", "unknown", "gone")))
    result = at.refresh({"SHELF": "top"})
    messages = {failure.address: failure.message for failure in result.failures}
    assert messages.keys() == {"box_item.error", "box_item.unknown", "box_item.gone"}
    assert messages["box_item.error"] == "cannot read at names: no access"
    # This framework forgets to send null. Without a value, nothing says that the object is gone.
    assert "without a value" in messages["box_item.gone"]
    refused = at.refresh({"SHELF": "late"})
    assert {failure.message for failure in refused.failures} == {"the shelf fell"}
