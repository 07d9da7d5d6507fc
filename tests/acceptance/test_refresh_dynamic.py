"""Dynamic values inside a dynamic value are stored as Terraform stores them."""

import json

import msgpack
import pytest

from tests.support.clouds.refreshing import SOURCE, Refreshing, widget
from tests.support.states.documents import instance, state

pytestmark = pytest.mark.opentofu


def _dynamic(form, value):
    return [json.dumps(form).encode(), value]


@pytest.mark.slow
def test_nested_dynamic_values(backend, terraform, tmp_path):
    a, b = _dynamic("string", "a"), _dynamic("string", "b")
    members = {
        "nested": ("dynamic", _dynamic(["object", {"x": "dynamic"}], {"x": a})),
        "null": ("dynamic", None),
        "typed_null": ("dynamic", _dynamic("bool", None)),
        "tuple": (["tuple", ["dynamic", "number"]], [a, 1]),
        "list": (["list", "dynamic"], [b, None, a]),
        "set": (["set", "dynamic"], [b, a]),
        "map": (["map", "dynamic"], {"k": a}),
        "empty": (["list", "dynamic"], []),
    }
    forms, values = ({name: pair[no] for name, pair in members.items()} for no in (0, 1))
    wire = msgpack.packb({"object": _dynamic(["object", forms], values)}).hex()
    attributes = [{"name": "object", "type": "dynamic", "optional": True}]
    at = Refreshing(backend.server.database, tmp_path / "mirror", f"{backend.name}-ours")
    at.provider(
        schema={"version": 0, "block": {"attributes": attributes}},
        reads=[{"new_state_msgpack_hex": wire}],
    )
    before = widget("a", instance({"object": None}))
    at.put(before)
    assert at.refresh().failures == []

    backend.post(state(1, before))
    terraform.variables["TF_DISABLE_PLUGIN_TLS"] = "1"
    terraform.find_providers_in(at.mirror)
    terraform.write(f"""
        terraform {{
          required_providers {{ widget = {{ source = "{SOURCE}" }} }}
        }}
        resource "widget_thing" "a" {{}}
    """)
    terraform("init")
    terraform.apply(None, "-refresh-only")
    [theirs] = backend.get().json()["resources"]
    assert at.instances()["a"]["attributes"] == theirs["instances"][0]["attributes"]
    at.put(theirs, serial=9)
    assert at.refresh().changes == []
