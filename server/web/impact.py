"""The dependents of a resource, drawn with one column for each depth, and listed by name."""

from collections import Counter
from typing import Any, Final, NamedTuple
from uuid import UUID

from pyengine.text.instance_keys import without_keys
from pyengine.text.wording import count
from server.web.overview import first_readers, unlinked_readers
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import natural_key, read_number, short_module, split_address

_MOST_BOXES: Final = 200
_ROW: Final = 22  # px
_NAMED_TYPES: Final = 5
_PAGE_DEPENDENTS: Final = 200

_GRAPH: Final = "select * from kl.dependency_graph(%(state)s, %(address)s, true)"
_HOLDERS: Final = """
    select h.* from kl.holders_of(%(state)s, %(addresses)s) as h where h.writes
"""
_INSTANCES: Final = """
    select resource.address, resource.config_address
    from kl.resources as resource
    where resource.state_id = %(state_id)s and resource.config_address = any (%(addresses)s)
        and resource.deposed_key is null
"""


class Key(NamedTuple):
    """The contents of one box: resources of a type in a module, or a whole module."""

    depth: int
    module: str
    type: str


class DiagramBox(NamedTuple):
    """A box of the diagram. `y` is its vertical centre."""

    id: str
    key: Key
    addresses: list[str]
    instances: int
    y: int
    marks: str


class Dependent(NamedTuple):
    """An instance in the list below the diagram."""

    address: str
    config_address: str
    depth: int


Column = list[tuple[str, list[DiagramBox]]]  # modules with their boxes


async def show_impact(reader: Reader, arguments: Arguments) -> Page:
    """Show everything that depends on a resource."""
    state = await reader.state(arguments.get("state"))
    address = arguments.get("address", "")
    nodes = await reader.rows(_GRAPH, state=state.name, address=address)
    addresses = [node.config_address for node in nodes]
    holders = await reader.rows(_HOLDERS, state=state.name, addresses=addresses)
    drift = await reader.rows(
        "select d.address from kl.drift as d"
        " where d.state_id = %(id)s and d.drift_kind in ('changed', 'deleted')",
        id=state.state_id,
    )
    marks = {holder.address: "h" for holder in holders}
    for row in drift:
        config = without_keys(row.address)
        marks[config] = f"{marks.get(config, '')} x".strip()
    by_module = len(nodes) > _MOST_BOXES
    followers = [node for node in nodes if node.depth]
    columns, lines = _draw(nodes, marks, by_module=by_module)

    dependents = await _list_dependents(reader, state.state_id, followers)
    chosen = _find_box(columns, arguments)
    listed = [each for each in dependents if not chosen or each.config_address in chosen.addresses]
    skipped = read_number(arguments.get("skip"))
    if skipped >= len(listed):
        skipped = 0
    return "impact.html", {
        "chosen": chosen,
        "dependents": listed,
        "instance_of": {each.config_address: each.address for each in dependents},
        "skipped": skipped,
        "page_size": _PAGE_DEPENDENTS,
        "state": state,
        "address": address,
        "by_module": by_module,
        "columns": columns,
        "lines": lines,
        "height": max(box.y for column in columns for _, boxes in column for box in boxes) + _ROW,
        "resources": sum(node.instances for node in followers),
        "modules": len({split_address(node.config_address).module for node in followers}),
        "types": _name_types(followers),
        "holders": sorted({holder.who for holder in holders}),
        "marks": " ".join(box.marks for column in columns for _, boxes in column for box in boxes),
        "unlinked": await unlinked_readers(reader),
        "readers": await first_readers(reader, state.name),
    }


async def _list_dependents(reader: Reader, state_id: UUID, nodes: list[Any]) -> list[Dependent]:
    """Return the instances of the nodes, nearest first."""
    depths = {node.config_address: node.depth for node in nodes}
    rows = await reader.rows(_INSTANCES, state_id=state_id, addresses=list(depths))
    dependents = [
        Dependent(row.address, row.config_address, depths[row.config_address]) for row in rows
    ]
    return sorted(dependents, key=lambda each: (each.depth, natural_key(each.address)))


def _find_box(columns: list[Column], arguments: Arguments) -> DiagramBox | None:
    """Return the box to which the URL limits the list of dependents."""
    wanted = Key(
        read_number(arguments.get("depth")), arguments.get("module", ""), arguments.get("type", "")
    )
    for column in columns[1:]:
        for _, boxes in column:
            for box in boxes:
                if box.key == wanted:
                    return box
    return None


def _draw(
    nodes: list[Any], marks: dict[str, str], *, by_module: bool
) -> tuple[list[Column], list[list[tuple[DiagramBox, DiagramBox]]]]:
    """Return the boxes of each column, and the lines from the column before it."""
    keys = {}
    members: dict[Key, list[Any]] = {}
    for node in nodes:
        place = split_address(node.config_address)
        kind = "" if by_module and node.depth else place.type.rstrip(".")
        key = Key(node.depth, short_module(place.module), kind)
        keys[node.config_address] = key
        members.setdefault(key, []).append(node)
    needs = {
        key: {keys[needed] for node in inside for needed in node.depends_on if needed in keys}
        for key, inside in members.items()
    }
    boxes: dict[Key, DiagramBox] = {}
    columns: list[Column] = []
    lines: list[list[tuple[DiagramBox, DiagramBox]]] = []
    for depth in range(max(key.depth for key in members) + 1):
        above = {  # the mean height of each box's dependencies, so that few lines cross
            key: sum(found) / len(found) if found else 0
            for key in members
            if key.depth == depth
            for found in [[boxes[k].y for k in needs[key] if k.depth == depth - 1]]
        }
        modules: dict[str, list[Key]] = {}
        for key in sorted(above, key=lambda k: (above[k], natural_key(k.module), k.type)):
            modules.setdefault(key.module, []).append(key)
        column: Column = []
        y = 0
        for module, inside in modules.items():
            y += 0 if by_module and depth else _ROW
            for key in inside:
                addresses = [node.config_address for node in members[key]]
                found_marks = {mark for a in addresses for mark in marks.get(a, "").split()}
                instances = sum(node.instances for node in members[key])
                boxes[key] = DiagramBox(
                    f"n{len(boxes)}",
                    key,
                    addresses,
                    instances,
                    y + _ROW // 2,
                    " ".join(sorted(found_marks)),
                )
                y += _ROW
            y += 0 if by_module and depth else 12
            column.append((module, [boxes[key] for key in inside]))
        columns.append(column)
        lines.append(
            [(boxes[k], boxes[key]) for key in above for k in needs[key] if k.depth == depth - 1]
        )
    return columns, lines


def _name_types(nodes: list[Any]) -> list[str]:
    """Return the most frequent types with counts: "29 cloudwatch metric alarms"."""
    types: Counter[str] = Counter()
    for node in nodes:
        kind = split_address(node.config_address).type.rstrip(".").removeprefix("data.")
        types[kind.partition("_")[2].replace("_", " ") or kind] += node.instances
    named = types.most_common(_NAMED_TYPES)
    others = types.total() - sum(number for _, number in named)
    return [
        count(number, kind, f"{kind[:-1]}ies" if kind.endswith("y") else f"{kind}s")
        for kind, number in [*named, ("other", others)]
        if number
    ]
