"""Compare a stored object with the one that Terraform's refresh has found.

prior_state.py defines "stored" and "fresh", and applies these comparisons to a whole plan.
"""

from typing import Final, NamedTuple

import msgspec
from msgspec import Raw

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.terraform.state_blocks import Blocks, Instance

RAW_ATTRIBUTES: Final = msgspec.json.Decoder(dict[str, Raw])
VALUES: Final = msgspec.json.Decoder(float_hook=str)


class RefreshResult(NamedTuple):
    """A stored resource instance with its block and `object_key`, and what the refresh found."""

    node: Node
    key: str
    instance: Instance
    found: Instance | None


class Reading(NamedTuple):
    """The attributes of an object before and after the refresh."""

    provider: str
    stored: Raw
    # None if the object is gone.
    live: Raw | None

    @property
    def has_changed(self) -> bool:
        """Return whether the object exists, and differs by more than null against empty."""
        if self.live is None or self.live == self.stored:
            return False
        return empty_as_null(VALUES.decode(self.live)) != empty_as_null(VALUES.decode(self.stored))


# By block and `object_key`.
Readings = dict[tuple[Node, str], Reading]


def changed_attributes(fresh: Instance, stored: Instance) -> set[str]:
    """Return the names of the attributes that a refresh has changed in one object."""
    if fresh.attributes == stored.attributes:
        return set()
    new, old = RAW_ATTRIBUTES.decode(fresh.attributes), RAW_ATTRIBUTES.decode(stored.attributes)
    return {name for name in new | old if new.get(name) != old.get(name)}


def empty_as_null(value: object) -> object:
    """Return a value in which everything empty is null. Providers do not tell the two apart."""
    if isinstance(value, dict):
        return {key: empty_as_null(inner) for key, inner in value.items()} or None
    if isinstance(value, list):
        return [empty_as_null(inner) for inner in value] or None
    return None if value == "" else value


def refresh_results(stored: Blocks, fresh: Blocks) -> list[RefreshResult]:
    """Pair each stored resource instance with its fresh one, if the refresh has found it."""
    results = []
    for node, instances in stored.items():
        if node.kind != "data":
            for key, instance in instances.items():
                results.append(RefreshResult(node, key, instance, fresh.get(node, {}).get(key)))
    return results
