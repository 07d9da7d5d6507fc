"""Tell whether one root module's plan changes the result of another root's data source.

A plan of many roots reads a lookup before any root is applied, so it may find something else during
the apply. The tests here are heuristics on type names and identifiers. lookups.py uses
them to warn that a root may change more than its plan shows.

- A created or replaced object affects every lookup of its type. A new subnet affects `aws_subnet`
  and `aws_subnets`, but not `aws_ami`.
- An updated or destroyed object affects only the lookups whose values identify it.

So a change is missed if it makes an existing object match a filter, as a new tag can.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Final, Self

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.roots.reviewing.effects import Effects, subtype_of
from pyengine.client.roots.skipping.inputs import find_lookups
from pyengine.client.terraform.plan import Plan

# These describe the caller or the cloud, and no object that a root could manage.
_OF_THE_CALLER: Final = (
    *("aws_caller_identity", "aws_region", "aws_partition", "aws_availability_zones"),
    *("google_client_config", "azurerm_client_config", "azuread_client_config"),
)
# The attributes in which a data source names the objects that it has found.
_RESULTS: Final = ("id", "ids", "arn", "arns", "self_link")
# The parts of a type's name that choose a variant of an object, or a way to read it.
_VARIANT: Final = re.compile(
    r"_(?:default|sensitive|linux|windows)(?=_)"
    r"|(?:_(?:ids|list|by_path|versions?|access|copy|from_instance|v\d+))+$"
)


@dataclass(frozen=True)
class Lookup:
    """One instance of a data source. Its strings are in lower case, and may be secret."""

    node: Node
    # For a generic type such as `restapi_object`, the kind of object (see `subtype_of`).
    subtype: str | None
    # The identifiers of the objects that it has found.
    results: frozenset[str] = field(repr=False)
    # All strings in its arguments and attributes.
    strings: frozenset[str] = field(repr=False)

    @classmethod
    def of(cls, node: Node, values: Mapping[str, object]) -> Self:
        """Return the lookup that has these attributes."""
        results = _strings_in([values.get(name) for name in _RESULTS])
        return cls(
            node, subtype_of(node.type, values), frozenset(results), frozenset(_strings_in(values))
        )

    def sees(self, effects: Effects) -> bool:
        """Return whether a plan changes an object that this lookup found, or adds one like it."""
        for name, subtype in effects.created_types:
            is_other_kind = subtype and self.subtype and subtype != self.subtype
            if finds_type(self.node.type, name) and not is_other_kind:
                return True
        return any(map(self._identifies, [*effects.updated, *effects.destroyed]))

    def _identifies(self, changed: Excerpt) -> bool:
        """Return whether this lookup's values show that it has read the changed object."""
        if finds_type(self.node.type, changed.type):
            name = changed.values.get("name")
            names = [name.lower()] if name else []
            return not self.strings.isdisjoint([*changed.identifiers, *names])
        if _provider_of(self.node.type) == _provider_of(changed.type):
            # A subnet has the ID of its VPC, but does not change with the VPC's tags.
            return not self.results.isdisjoint(changed.identifiers)
        # A program, as in `external`, can read any object whose identifier it gets.
        return not self.strings.isdisjoint(changed.identifiers)


def lookups_of(configuration: Configuration, plan: Plan) -> list[Lookup]:
    """Return the data sources that a plan has read.

    One that is read only during the apply has unknown values, so the plan shows all its effects.
    """
    deferred = {change.address for change in plan.changes if change.actions == ("read",)}
    found = []
    for node in lookup_blocks(configuration):
        for address, values in plan.state.instances(node):
            if address not in deferred:
                found.append(Lookup.of(node, values))
    return found


def has_lookups(configuration: Configuration) -> bool:
    """Return whether a root may look up any object, also in a module that is not downloaded."""
    is_partial = isinstance(configuration, Checkout) and bool(configuration.remote)
    return is_partial or bool(lookup_blocks(configuration))


def lookup_blocks(configuration: Configuration) -> list[Node]:
    """Return the data sources and ephemeral resources that may find another root's objects."""
    return [node for node in find_lookups(configuration) if node.type not in _OF_THE_CALLER]


def finds_type(data_type: str, resource_type: str) -> bool:
    """Return whether a data source is for a type of resource, as aws_subnets is for aws_subnet."""
    return _stem(data_type) == _stem(resource_type)


@cache
def _stem(name: str) -> str:
    """Return a type's name without its variant, and without a singular or plural ending."""
    name = name.replace("aws_alb", "aws_lb").replace("_s3_bucket_object", "_s3_object")
    return re.sub(r"(?:ies|y|[es]+)$", "", _VARIANT.sub("", name))


def _provider_of(name: str) -> str:
    return name.partition("_")[0]


def _strings_in(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value.lower()
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _strings_in(inner)
