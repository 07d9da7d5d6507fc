"""Find the facts about a plan's turns (turns.py) that only its configuration shows.

They are a part of the manifest, because the checkout may change before a saved plan is applied.
"""

from collections import defaultdict
from collections.abc import Iterator

from msgspec import Struct

from pyengine.client.configuration.graph.bodies import provisioned_actions, read_body
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.value_flow import Read, ValueFlow
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan


class UnknownAttribute(Struct, frozen=True, order=True):
    """An attribute that the plan does not know yet, and that an argument reads."""

    provider: str
    # The plan creates or replaces the attribute's object. Otherwise it updates or reads it.
    is_created: bool
    attribute: str


class TurnFacts(Struct, frozen=True):
    """The provisioners that an apply runs, and the origins of its unknown arguments."""

    # The types of the resources whose provisioners run, and of the actions that are invoked.
    provisioned: list[str]
    # By block and argument. An argument that only its provider computes has no entry.
    origins: dict[str, dict[str, list[UnknownAttribute]]]


def find_turn_facts(root: RootModule, plan: Plan) -> TurnFacts:
    """Return the facts of a plan that was just made from the root module's configuration."""
    return TurnFacts(sorted(set(find_provisioned(root, plan))), _find_origins(root, plan))


def find_provisioned(root: RootModule, plan: Plan) -> Iterator[str]:
    """Yield the types of the resources whose provisioners run, and of the invoked actions."""
    for block, actions in {(change.node, change.actions) for change in plan.managed}:
        # A `removed` block can have destroy-time provisioners.
        for item in [block, *root.statements.about([block])]:
            if provisioned_actions(read_body(root.configuration, item)).intersection(actions):
                yield block.type
    yield from (node_of(address).type for address in plan.invocations)


def _find_origins(root: RootModule, plan: Plan) -> dict[str, dict[str, list[UnknownAttribute]]]:
    unknown: dict[Node, set[UnknownAttribute]] = defaultdict(set)
    for change in plan.changes:
        is_created = "create" in change.actions
        for attribute in change.unknown_attributes:
            unknown[change.node].add(UnknownAttribute(change.provider, is_created, attribute))

    flow = ValueFlow(root.configuration, with_counts=False)
    origins: dict[str, dict[str, list[UnknownAttribute]]] = defaultdict(dict)
    for block, own in unknown.items():
        if block.kind != "resource" or block not in root.configuration:
            continue
        configured = flow.arguments(block)
        for argument in {each.attribute for each in own}:
            if argument not in configured:
                continue
            found = {
                origin
                for read in flow.reads(block, Part((argument,)))
                if isinstance(read, Read)
                for origin in unknown.get(read.node, ())
                if _may_take(read, origin.attribute)
            }
            if found:
                origins[show(block)][argument] = sorted(found)
    return dict(origins)


def _may_take(read: Read, attribute: str) -> bool:
    return not read.path or read.path[0] in (attribute, ALL)
