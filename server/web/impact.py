"""The dependents of a resource, drawn with one column for each depth."""

from collections import Counter
from typing import Any, Final, NamedTuple

from pyengine.instance_keys import without_keys
from pyengine.wording import count
from server.web.overview import first_readers, unlinked_readers
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import natural_key, read_number, short_module, split_address

_MOST_BOXES: Final = 200
_ROW: Final = 22  # px
_NAMED_TYPES: Final = 5
_PAGE_STATES: Final = 50

_GRAPH: Final = "select * from kl.dependency_graph(%(state)s, %(address)s, true)"
_HOLDERS: Final = """
    select h.* from kl.holders_of(%(state)s, %(addresses)s) as h where h.writes
"""
_DOWNSTREAM: Final = """
    select
        b.dependent_state as name, min(b.hops) as hops, count(*) as resources,
        array_agg(distinct b.address) filter (where b.type = 'terraform_remote_state') as sources,
        count(*) over () as total, sum(count(*)) over ()::bigint as all_resources
    from kl.blast_radius(%(state)s, %(address)s, p_across_states => true) as b
    where b.hops > 0
    group by b.dependent_state
    order by 2, b.dependent_state collate "C"
    limit %(rows)s offset %(skip)s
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
    return "impact.html", {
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


async def show_downstream(reader: Reader, arguments: Arguments) -> Page:
    """Show one page of the states that a change of a resource can reach."""
    state = await reader.state(arguments.get("state"))
    address, skipped = arguments.get("address", ""), read_number(arguments.get("skip"))
    rows = await reader.rows_everywhere(
        _DOWNSTREAM,
        complete=True,
        state=state.name,
        address=address,
        rows=_PAGE_STATES,
        skip=skipped,
    )
    if skipped and not rows:
        return await show_downstream(reader, arguments | {"skip": ""})
    return "downstream.html", {
        "state": state,
        "address": address,
        "rows": rows,
        "unlinked": await unlinked_readers(reader),
        "skipped": skipped,
        "page_size": _PAGE_STATES,
    }


Column = list[tuple[str, list[DiagramBox]]]  # modules with their boxes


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
