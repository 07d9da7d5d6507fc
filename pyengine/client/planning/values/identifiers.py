"""Find the identifiers of a resource that do not follow from its secret arguments.

The ARN of a function says nothing about the password in its environment. If it counted as a secret,
so would every policy that names the function, and a reviewer would see none of those.
But an identifier may also be made of a secret name, or be the checksum of a secret content. The
plan has the real values, which tell these cases apart.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from msgspec import Raw

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.policies.plan_json import Json, PlanJson, decode_values
from pyengine.facts.secret_names import is_locator

_CHECKSUM: Final = re.compile(r"[0-9a-f]{32}")


class Identifiers:
    """The old and new objects of a plan's resources."""

    def __init__(self, plan: PlanJson) -> None:
        self._objects: defaultdict[Node, list[Raw]] = defaultdict(list)
        for resource in plan.resource_changes:
            if resource.mode == "managed":
                change = resource.change
                self._objects[node_of(resource.address)] += [change.before, change.after]

    def find_unrelated(self, block: Node, secret_arguments: set[str]) -> set[str]:
        """Return the identifiers that have no trace of these arguments, in any of the objects."""
        found, related = set(), set(secret_arguments)
        for attributes in filter(None, map(decode_values, self._objects[block])):
            secrets: list[str] = []
            for argument in secret_arguments:
                secrets += filter(None, map(_letters, _names_in(attributes.get(argument))))

            for name in filter(is_locator, attributes):
                found.add(name)
                text = str(attributes[name])
                if _CHECKSUM.search(text) or any(secret in _letters(text) for secret in secrets):
                    related.add(name)
        return found - related


def _names_in(value: Json) -> Iterator[str]:
    """Yield the parts of an argument from which a provider may build an identifier."""
    if isinstance(value, dict):
        for key in value.keys() & {"name", "namespace"}:
            yield from _names_in(value[key])
    elif isinstance(value, list):
        for element in value:
            yield from _names_in(element)
    elif value is not None:
        yield str(value)


def _letters(text: str) -> str:
    """Return the part of a text that survives a change of case, and escaping for a URL."""
    return re.sub(r"%[0-9a-f]{2}|[\W_]", "", text.lower())
