"""Tell the unknown values that a configuration sets from those that a provider computes."""

from collections.abc import Iterator

from pyengine.client.configuration.graph.bodies import (
    has_only_blocks,
    is_dynamic,
    nested_blocks,
    read_body,
)
from pyengine.client.configuration.syntax import terms
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Json, PlannedChange
from pyengine.client.terraform.state_changes import has_unknown, planned_values, without_type


def find_unknown_arguments(root: RootModule, change: PlannedChange) -> dict[str, bool]:
    """Return the arguments that set an unknown value, each with whether only references do so."""
    if change.node not in root.configuration or change.actions == ("delete",):
        return {}
    planned = planned_values(change)
    found = {}
    for name, member in read_body(root.configuration, change.node).items():
        if unknown := list(_find_unknown(member, planned.get(name))):
            found[name] = all(unknown)
    return found


def _find_unknown(member: terms.Term, planned: Json) -> Iterator[bool]:
    """Yield for each unknown value that a member sets whether that is a mere reference.

    The provider computes the other parts, such as `uid` in a Kubernetes `metadata` block. So those
    can be unknown, and still hide no edit.
    """
    planned = without_type(planned)
    if not has_unknown(planned) or member == terms.Literal(None):
        return
    if not (has_only_blocks(member) and isinstance(planned, list | dict)):
        yield _only_refers(member)
    elif isinstance(planned, list):
        for element in planned:
            yield from _find_unknown(member, element)
    else:
        for block in nested_blocks(member):
            for name, inner in block.fields.items():
                for is_reference in _find_unknown(inner, planned.get(name)):
                    yield is_reference and not is_dynamic(member)


def _only_refers(term: terms.Term) -> bool:
    """Return whether a term has no function, operator, template or dynamic block."""
    for part in terms.walk(term):
        is_call = isinstance(part, terms.Call) and part.function != "[*]"
        if is_call or isinstance(part, terms.Unparsed):
            return False
    return True
