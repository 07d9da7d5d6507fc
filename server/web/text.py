"""Formatting for the web UI: times, values, addresses and URLs."""

import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

import msgspec

from pyengine.text import wording
from pyengine.text.instance_keys import KEY_PATTERN, without_keys

ROOT: Final = "(root)"  # the label of the root module
_LONGEST_VALUE: Final = 50_000  # characters
_ADDRESS: Final = re.compile(
    rf"""((?:module\.[^.\["]+(?:{KEY_PATTERN})?\.?)*)  # module.a["k"].
        (data\.)?
        (?:([^.\[]+)\.(.+))?""",
    re.DOTALL | re.VERBOSE,
)

_encode: Final = msgspec.json.Encoder(decimal_format="number").encode


class AddressParts(NamedTuple):
    """The parts of an address: `module.a.` `aws_vpc.` `main`. A module has only a name."""

    module: str
    type: str
    name: str


def url(view: str, **parameters: object) -> str:
    """Return the URL of a view. Parameters without a value are left out."""
    given = {key.rstrip("_"): value for key, value in parameters.items() if value}
    path = f"/ui/{view}" if view else "/ui"
    return f"{path}?{urlencode(given)}" if given else path


def read_number(parameter: str | None) -> int:
    """Return a URL parameter as a number, or 0 if it is not one."""
    return int(parameter) if parameter and re.fullmatch("[0-9]{1,9}", parameter) else 0


def split_address(address: str) -> AddressParts:
    """Split an address into its module, type and name."""
    match = _ADDRESS.fullmatch(address)
    if match is None or not match[3]:
        return AddressParts("", "", address)
    return AddressParts(match[1], f"{match[2] or ''}{match[3]}.", match[4])


def short_module(module: str | None) -> str:
    """Return the name of a module without `module.` and instance keys."""
    return without_keys(module or "").rstrip(".").removeprefix("module.") or ROOT


def instance_label(address: str) -> str:
    """Return what tells the instances of one resource apart: `pool["blue"]`, `app [0]` or `[0]`."""
    module, _, name = split_address(address)
    _, bracket, key = name.partition("[")
    return f"{module.rstrip('.').removeprefix('module.')} {bracket}{key}".strip() or ROOT


def natural_key(name: str) -> tuple[str, str]:
    """Return a sort key that compares numbers by value: `ship_2` comes before `ship_10`."""
    return re.sub("[0-9]+", lambda digits: digits[0].zfill(20), name), name


def natural_sort(rows: Iterable[Any], column: str) -> list[Any]:
    """Return rows in the natural order of a column, with nulls first."""
    return sorted(rows, key=lambda row: natural_key(getattr(row, column) or ""))


def mark_matches(text: str, terms: str) -> list[tuple[str, bool]]:
    """Split a string into parts, each with whether it is a search term, ignoring case."""
    if not terms:
        return [(text, False)]
    parts = re.split("(" + "|".join(map(re.escape, terms.split())) + ")", text, flags=re.IGNORECASE)
    return [(part, number % 2 == 1) for number, part in enumerate(parts) if part]


def clock(seconds: int) -> str:
    """Return minutes and seconds."""
    return f"{max(seconds, 0) // 60}:{max(seconds, 0) % 60:02d}"


def day(moment: datetime) -> str:
    """Return a date without its year."""
    return f"{moment.astimezone(UTC):%-d %b}"


def plain(value: object) -> str:
    """Return a value as a string without quotes, or as JSON. A very long one is abbreviated."""
    if not (isinstance(value, str) and value):
        value = msgspec.json.format(_encode(value), indent=0).decode()
    if len(value) > _LONGEST_VALUE:
        return f"(abbreviated: {len(value):,} characters) {value[:1000]}…"
    return value


def pretty(value: str) -> str:
    """Indent a string that contains JSON. Return any other string unchanged."""
    if value[:1] in "[{":
        with suppress(msgspec.DecodeError, RecursionError):
            indented = msgspec.json.format(value, indent=2)
            if len(indented) <= 10 * len(value):  # indentation grows with the square of the depth
                return indented
    return value


FILTERS: Final[dict[str, Callable[..., Any]]] = {
    "address": split_address,
    "age": lambda seconds: wording.age(seconds, units=1),  # page.js has the same format
    "clock": clock,
    "count": wording.count,
    "day": day,
    "mark_matches": mark_matches,
    "iso": lambda moment: moment.astimezone(UTC).isoformat(timespec="seconds"),
    "instance": instance_label,
    "listed": wording.listed,
    "long_time": lambda moment: f"{moment.astimezone(UTC):%a %-d %b %Y, %H:%M} UTC",
    "module": short_module,
    "natural_sort": natural_sort,
    "one_line": lambda value: value.replace("\n", " ↵ "),
    "plain": plain,
    "number": lambda number: f"{number:,}",
    "pretty": pretty,
    "seconds_since": wording.seconds_since,
    "without_keys": without_keys,
    "version": lambda number: f"v{number}",
}
