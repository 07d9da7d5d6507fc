"""Layout of the SVG diagrams. Sizes are percentages, so that text keeps its size."""

import math
from collections import Counter
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Any, Final, NamedTuple

from pyengine.text.wording import seconds_since
from server.web.text import natural_key, short_module

MOST_SQUARES: Final = 20_000
_AGES: Final = (1, 7, 30)  # days
_LABEL: Final = 18  # px above the squares of a module
_GAP: Final = 10
_SMALLEST: Final = 42
_LARGEST: Final = 60  # px, the side of a square
_OTHERS: Final = "(others)"
_MOST_LANES: Final = 8


class Squares(NamedTuple):
    """Squares of one colour and type. `age` is 0 (today) to 3, or x for drift."""

    age: str
    type: str
    resources: int
    path: str


class Rectangle(NamedTuple):
    """A rectangle, in percent of its parent."""

    x: str
    y: str
    width: str
    height: str


class Module(NamedTuple):
    """A module on the map. Within its box are a label, and a grid of squares in a frame."""

    name: str
    resources: int
    locked_by: str | None
    box: Rectangle
    frame: Rectangle
    grid: Rectangle
    columns: int
    rows: int
    squares: list[Squares]


class Map(NamedTuple):
    """The module map: a box for each module, a square for each resource (or for `scale`)."""

    layout: str
    width: str
    height: int
    scale: int
    fine: bool
    by_type: bool
    modules: list[Module]


def draw_map(groups: list[Any], layout: str, full_width: int, full_height: int) -> Map:
    """Lay out the rows of kl.count_resources. A few resources get a smaller map."""
    total = sum(group.resources for group in groups)
    scale = math.ceil(total / MOST_SQUARES) or 1
    modules: dict[str, list[Any]] = {}
    by_type = len({short_module(group.module) for group in groups}) < 3
    for group in groups:
        name = group.type if by_type else short_module(group.module)
        modules.setdefault(name, []).append(group)
    area = max(total, 3 * len(modules)) * _LARGEST**2  # a label needs more room than one square
    needed = min(1, area / (full_width * full_height))
    width = full_width * (max(math.sqrt(needed), 0.3) if layout == "wide" else 1)
    height = max(full_height * (math.sqrt(needed) if layout == "wide" else needed), 120)
    modules, boxes = _arrange(modules, total * 0.004 + 1.5, width, height)
    drawn = []
    for name, (x, y, w, h) in boxes.items():
        holders = {group.held_by for group in modules[name]}
        columns, rows, squares = _fill(
            modules[name], scale, max(w - _GAP, 8), max(h - _LABEL - _GAP, 8)
        )
        drawn.append(
            Module(
                name,
                sum(group.resources for group in modules[name]),
                holders.pop() if len(holders) == 1 else None,
                _box(x, y, w, h, width, height),
                _box(-2, _LABEL - 2, max(w - 6, 4), max(h - _LABEL - 6, 4), w, h),
                _box(0, _LABEL, max(w - _GAP, 4), max(h - _LABEL - _GAP, 4), w, h),
                columns,
                rows,
                squares,
            )
        )
    shown_width = f"{100 * width / full_width:.0f}%"
    return Map(layout, shown_width, round(height), scale, total > 1500, by_type, drawn)


def _fill(
    groups: list[Any], scale: int, width: float, height: float
) -> tuple[int, int, list[Squares]]:
    """Return the columns and rows of a grid, and its squares: drift first, then the newest."""
    colours: Counter[tuple[str, str]] = Counter()
    for group in groups:
        colours["x" if group.drifted else _age(group.changed_at), group.type] += group.resources
    number = sum(math.ceil(resources / scale) for resources in colours.values())
    columns = max(1, round(math.sqrt(number * width / height)))
    squares, at = [], 0
    for (age, kind), resources in sorted(colours.items(), key=lambda c: (c[0][0] != "x", c[0])):
        end = at + math.ceil(resources / scale)
        path = "".join(f"M{i % columns} {i // columns}h1v1h-1z" for i in range(at, end))
        squares.append(Squares(age, kind, resources, path))
        at = end
    return columns, math.ceil(number / columns), squares


def _age(moment: datetime) -> str:
    return str(sum(seconds_since(moment) >= days * 86400 for days in _AGES))


def _box(x: float, y: float, w: float, h: float, width: float, height: float) -> Rectangle:
    parts = ((x, width), (y, height), (w, width), (h, height))
    return Rectangle(*(f"{100 * part / whole:.2f}%" for part, whole in parts))


_Pixels = tuple[float, float, float, float]


def _arrange(
    modules: dict[str, list[Any]], padding: float, width: float, height: float
) -> tuple[dict[str, list[Any]], dict[str, _Pixels]]:
    """Return the modules to draw and their boxes. Those too small for a label share one box."""
    sizes = {name: sum(g.resources for g in inside) for name, inside in modules.items()}
    names = sorted(sizes, key=lambda name: (-sizes[name], natural_key(name)))
    kept = min(len(names), int(width * height / _SMALLEST**2))  # no more can fit
    while True:
        if kept == len(names) - 1:  # the shared box is for several modules
            kept -= 1
        shown = {name: sizes[name] + padding for name in names[:kept]}
        if others := names[kept:]:
            shown[_OTHERS] = sum(sizes[name] for name in others) + padding
        boxes = _squarify(shown, width, height)
        if len(boxes) < 3 or min(min(w - 8, h) for _, _, w, h in boxes.values()) > _SMALLEST:
            return modules | {_OTHERS: [group for name in others for group in modules[name]]}, boxes
        kept = kept * 19 // 20


def _squarify(sizes: dict[str, float], width: float, height: float) -> dict[str, _Pixels]:
    """Return a box (x, y, width, height) for each size, as square as possible, largest first.

    Bruls, Huizing, van Wijk: Squarified Treemaps, 2000.
    """
    scale = width * height / sum(sizes.values()) if sizes else 0
    names = sorted(sizes, key=lambda name: (-sizes[name], natural_key(name)))
    rest = [sizes[name] * scale for name in names]
    boxes: list[_Pixels] = []
    x = y = 0.0
    while rest:
        side = min(width, height)
        row, best = 1, _worst(rest[:1], side)
        while row < len(rest):
            worst = _worst(rest[: row + 1], side)
            if worst > best:
                break
            row, best = row + 1, worst
        depth = sum(rest[:row]) / side
        at = 0.0
        for size in rest[:row]:
            length = size / depth
            across = width >= height
            boxes.append((x, y + at, depth, length) if across else (x + at, y, length, depth))
            at += length
        if width >= height:
            x, width = x + depth, width - depth
        else:
            y, height = y + depth, height - depth
        rest = rest[row:]
    # The layout fills columns as well as rows, so give equal sizes their boxes in reading order.
    runs = groupby(zip(names, boxes, strict=True), key=lambda pair: sizes[pair[0]])
    places = [box for _, run in runs for box in _reading_order([box for _, box in run])]
    return dict(zip(names, places, strict=True))


def _reading_order(boxes: list[_Pixels]) -> list[_Pixels]:
    """Sort boxes into lines. A line has the boxes that start above its top box's middle."""
    places = []
    middle = -1.0
    for x, y, w, h in sorted(boxes, key=lambda box: box[1]):
        if y >= middle:
            middle = y + h / 2
        places.append((middle, (x, y, w, h)))
    return [box for _, box in sorted(places)]


def _worst(sizes: list[float], side: float) -> float:
    """Return the worst aspect ratio among the boxes of a row."""
    area = sum(sizes) ** 2
    return max(max(side**2 * size / area, area / (side**2 * size)) for size in sizes)


def lanes(changes: Iterable[Any]) -> list[str]:
    """Return the actors that get a lane, most active first. The rest share the last lane."""
    actors = [actor for actor, _ in Counter(change.actor for change in changes).most_common()]
    if len(actors) > _MOST_LANES:
        actors[_MOST_LANES - 1 :] = [_OTHERS]
    return actors


def weeks(start: datetime) -> list[datetime]:
    """Return today and the same weekday of the weeks before, since a start."""
    now = datetime.now(UTC)
    return [now - timedelta(weeks=n) for n in range((now - start).days // 7, -1, -1)]


def percent_since(moment: datetime, start: datetime) -> str:
    """Return the position of a time between a start and now, in percent."""
    now = datetime.now(UTC)
    return f"{100 * max((moment - start) / (now - start), 0):.2f}"


def bar_top(objects: int) -> str:
    """Return the top of a bar of up to 18 px that stands for a change. Its bottom is at 19."""
    return f"{19 - min(18, 2.5 + 1.5 * objects**0.5):.1f}"


def dot_radius(objects: int) -> str:
    """Return the radius of the dot for a change."""
    return f"{min(11, 2 + 0.75 * objects**0.5):.1f}"


FILTERS: Final[dict[str, Callable[..., Any]]] = {
    "bar_top": bar_top,
    "dot_radius": dot_radius,
    "percent_since": percent_since,
    "weeks": weeks,
}
