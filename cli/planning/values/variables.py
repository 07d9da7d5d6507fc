"""Find the input variables that may be secrets, although they are not declared sensitive.

The plan does not always mark such a value anywhere: its argument may be ignored, write-only or
part of an unknown string. The server decides which are secrets, in reviews/own_secrets.sql.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

from cli.configuration.addresses import Node, is_root_output
from cli.configuration.reverse_graph import Dependents
from cli.configuration.secret_flow import SecretFlow
from cli.policies.plan_json import Json, PlanJson, decode_values

_POSSIBLE_SECRET: Final = re.compile(r"(?i)pass|pwd|token|secret|key$|dsn|webhook")


def find_unmarked_secrets(dependents: Dependents, plan: PlanJson) -> Iterator[dict[str, str]]:
    """Yield each candidate as {name: value}, and likewise the old values that it replaces."""
    candidates = []
    for name, variable in decode_values(plan.variables).items():
        fields = list(_named_strings(name, variable.get("value")))
        if fields and _reaches_state_unmarked(dependents, Node("", f"var.{name}")):
            candidates += fields
    if not candidates:
        return

    old_values = defaultdict(set)
    for resource in plan.resource_changes:
        change = resource.change
        if change.actions != ("no-op",):
            for old, new in _replaced(decode_values(change.before), decode_values(change.after)):
                old_values[new].add(old)
    for name, value in candidates:
        for text in (value, *old_values[value]):
            yield {name: text}


def _named_strings(name: str, value: Json) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _named_strings(key, inner)
    elif isinstance(value, list):
        for element in value:
            yield from _named_strings(name, element)
    elif isinstance(value, str) and value and _POSSIBLE_SECRET.search(name):
        yield name, value


def _reaches_state_unmarked(dependents: Dependents, variable: Node) -> bool:
    """The credentials of a provider are in no state, so the server must not get them."""
    configuration = dependents.configuration
    if variable not in configuration:
        return False
    if any(configuration.fact(variable, flag) == "true" for flag in ("sensitive", "ephemeral")):
        return False
    flow = SecretFlow(dependents, lambda _block, _arguments: set())
    flow.add_item(variable)
    return any(node.is_object or is_root_output(node) for node in flow.exposed)


def _replaced(old: Json, new: Json) -> Iterator[tuple[str, str]]:
    """Yield the old and new form of each changed string. Elements of a list may only have moved."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old.keys() & new.keys():
            yield from _replaced(old[key], new[key])
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new) == 1:
        yield from _replaced(old[0], new[0])
    elif isinstance(old, str) and isinstance(new, str) and old != new:
        yield old, new
