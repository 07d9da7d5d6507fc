"""Turn what Terraform has read in a refresh-only plan into the result of a refresh.

client/refreshing/configured/ephemeral_providers.py makes that plan.
"""

from typing import Final

import msgspec
from msgspec import Raw

from pyengine.refresh.reading import CurrentObject, StoredObject, keep_own_tags
from pyengine.refresh.result import PlannedRead

_INSTANCE: Final = msgspec.json.Decoder(dict[str, Raw])
_VALUES: Final = ("schema_version", "attributes", "attributes_flat", "sensitive_attributes")
_IDENTITY: Final = ("identity", "identity_schema_version")


def current_from_plan(stored: StoredObject, read: PlannedRead) -> CurrentObject:
    """Return the stored object with the fields that a read has changed, as `read_object` does."""
    if read.after is None:
        return CurrentObject((), is_gone=True)
    [instance] = msgspec.json.decode(stored.resource["instances"], type=list[dict[str, Raw]])
    before, after = _INSTANCE.decode(read.before), _INSTANCE.decode(read.after)
    is_upgraded = "attributes_flat" in instance or _version(instance) != _version(after)
    if "attributes" in before and "attributes" in after:
        kept = keep_own_tags(bytes(before["attributes"]), bytes(after["attributes"]))
        after["attributes"] = Raw(kept)
    has_changed = before.get("attributes") != after.get("attributes")

    taken = ["private"]
    if is_upgraded or has_changed:
        taken += _VALUES
    # An identity is only updated: some releases drop it, and adding one would raise the serial.
    if "identity" in instance and "identity" in after:
        taken += _IDENTITY
    current = {
        name: value for name, value in instance.items() if name in after or name not in taken
    }
    current |= {name: after[name] for name in taken if name in after}
    if current == instance:
        return CurrentObject(())
    resource = stored.resource | {"instances": Raw(msgspec.json.encode([current]))}
    return CurrentObject(
        (),
        is_upgraded=is_upgraded and not has_changed,
        resource=Raw(msgspec.json.encode(resource)),
        is_unsteady=has_changed,  # Terraform has read the object only once
    )


def _version(instance: dict[str, Raw]) -> bytes:
    return bytes(instance.get("schema_version", b"0"))
