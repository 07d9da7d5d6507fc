"""Find the arguments that take effect although a review has no values of them.

bound_inputs.py binds their inputs instead. The review file lists these arguments, because the plan
of a retry no longer has the changes that led to them.
"""

from collections import defaultdict
from collections.abc import Iterator

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import ALL, Configuration
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.planning.values.masking import PlanValues
from pyengine.client.policies.plan_json import Json, PlanJson, decode_values
from pyengine.client.terraform.plan import Plan, PlannedChange

# A block, and the name of an argument or ALL.
Argument = tuple[Node, str]


def find_hidden_arguments(
    configuration: Configuration, plan: Plan, planned: PlanValues
) -> list[Argument]:
    """Return the arguments that decide where and how a plan's changes are made.

    Those are the provider blocks, the choice among a provider's instances, the write-only
    arguments, and the conditions of actions.
    """
    if configuration.unreadable:
        return []
    needed = _find_needed(configuration, plan)
    found = {(node, ALL) for node in needed if node.kind == "provider"}
    found.update(_find_provider_choices(configuration, needed))
    for block, objects in _find_written(planned.plan_json).items():
        if block in configuration:
            names = {ALL} if planned.omission else find_write_only(configuration, block, objects)
            if plan.invocations:
                names.add("lifecycle")
            found.update((block, name) for name in names)
    return sorted(found)


def find_write_only(configuration: Configuration, block: Node, objects: list[Json]) -> set[str]:
    """Return the arguments that may be write-only, or have such an argument inside.

    A plan has null in their place, and no schema that would mark them. So every argument counts
    that the block sets, and that is null in one of its planned `objects`.
    """
    members: set[str] = set()
    for term in terms.walk(read_body(configuration, block).whole):
        if isinstance(term, terms.Object):
            members.update(term.fields)
    names = set()
    for attributes in objects:
        for name in members & attributes.keys():
            if not members.isdisjoint(_null_fields({name: attributes[name]})):
                names.add(name)
    return names


def _null_fields(value: Json) -> Iterator[str]:
    """Yield the names of the fields that are null, at any depth."""
    if isinstance(value, dict):
        yield from (name for name, inner in value.items() if inner is None)
        value = list(value.values())
    if isinstance(value, list):
        for inner in value:
            yield from _null_fields(inner)


def _find_written(plan: PlanJson) -> dict[Node, list[Json]]:
    """Return the created and updated objects of each block. Only those get write-only arguments."""
    written = defaultdict(list)
    for resource in plan.resource_changes:
        if resource.mode == "managed" and {"create", "update"} & set(resource.change.actions):
            written[node_of(resource.address)].append(decode_values(resource.change.after) or {})
    return written


def _find_needed(configuration: Configuration, plan: Plan) -> set[Node]:
    """Return the changed blocks and the actions, all that those read, and their providers."""
    start = set(map(node_of, plan.invocations))
    for change in plan.changes:
        if change.is_managed and change.is_removal:
            start.update(_stored_provider(configuration, change))
        elif change.node.kind in ("resource", "data") and not change.is_removal:
            start.add(change.node)
    return configuration.closure(node for node in start if node in configuration)


def _find_provider_choices(configuration: Configuration, needed: set[Node]) -> Iterator[Argument]:
    """Yield the arguments that may select a provider's instance by a key, as OpenTofu allows."""
    for node in needed if configuration.is_tofu else ():
        if node.is_object and "provider" in read_body(configuration, node):
            yield node, "provider"
        elif node.kind == "passed":
            yield node, "value"


def _stored_provider(configuration: Configuration, change: PlannedChange) -> list[Node]:
    """Return the provider that removes an object. If the plan does not name it, return all."""
    address = ProviderAddress.parse(change.provider)
    try:
        if address:
            return configuration.providers.blocks_of_state(address)
    except KeyError:
        pass
    return configuration.nodes("provider")
