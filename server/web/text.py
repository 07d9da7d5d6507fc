"""Words of the page: ages, numbers, addresses, and URLs."""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode

import msgspec

ROOT: Final = "(root)"  # how the page calls the root module
_LONGEST_VALUE: Final = 50_000  # characters
_UNITS: Final = ((86400, "day"), (3600, "h"), (60, "min"))
_ADDRESS: Final = re.compile(
    r"""((?:module\.[^.\["]+(?:\[(?:"(?:[^"\\]|\\.)*"|-?\d+)\])?\.?)*)  # module.a["k"].
        (data\.)?
        (?:([^.\[]+)\.(.+))?""",
    re.DOTALL | re.VERBOSE,
)
_KEY: Final = re.compile(r'\[(?:"(?:[^"\\]|\\.)*"|-?\d+)\]')

_encode: Final = msgspec.json.Encoder(decimal_format="number").encode


class Address(NamedTuple):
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
    """Return a number from a URL. Anything else is 0."""
    return int(parameter) if parameter and re.fullmatch("[0-9]{1,9}", parameter) else 0


def like_patterns(words: str) -> list[str]:
    """Return a pattern for LIKE that finds each word."""
    return ["%" + re.sub(r"[\\%_]", r"\\\g<0>", word) + "%" for word in words.split()]


def split_address(address: str) -> Address:
    """Split an address into where it is and what it is called."""
    match = _ADDRESS.fullmatch(address)
    if match is None or not match[3]:
        return Address("", "", address)
    return Address(match[1], f"{match[2] or ''}{match[3]}.", match[4])


def without_keys(address: str) -> str:
    """Return the address that all instances share."""
    return _KEY.sub("", address)


def short_module(module: str | None) -> str:
    """Return the name of a module without `module.` and instance keys."""
    return without_keys(module or "").rstrip(".").removeprefix("module.") or ROOT


def hits(text: str, words: str) -> list[tuple[str, bool]]:
    """Split a text into parts that are one of the words, in any case, and parts that are not."""
    if not words:
        return [(text, False)]
    parts = re.split("(" + "|".join(map(re.escape, words.split())) + ")", text, flags=re.IGNORECASE)
    return [(part, number % 2 == 1) for number, part in enumerate(parts) if part]


def seconds_since(moment: datetime) -> int:
    """Return how long ago a time is."""
    return int((datetime.now(UTC) - moment).total_seconds())


def span(seconds: int) -> str:
    """Return a length of time in its largest unit. `page.js` has the same."""
    for size, unit in _UNITS:
        if seconds >= size:
            number = seconds // size
            return f"{number} {unit}{'s' if unit == 'day' and number > 1 else ''}"
    return f"{max(seconds, 0)} s"


def clock(seconds: int) -> str:
    """Return minutes and seconds."""
    return f"{max(seconds, 0) // 60}:{max(seconds, 0) % 60:02d}"


def count(number: int, one: str, many: str = "") -> str:
    """Return a number with its noun."""
    return f"{number:,} {one if number == 1 else many or one + 's'}"


def listed(words: list[str], most: int = 3) -> str:
    """Return the first words, and how many more there are."""
    more = len(words) - most
    return ", ".join(words[:most]) + (f" and {more} more" if more > 0 else "")


def joined(words: list[str]) -> str:
    """Return "a, b and c"."""
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))


def day(moment: datetime) -> str:
    """Return a date without its year."""
    return f"{moment.astimezone(UTC):%-d %b}"


def plain(value: object) -> str:
    """Return a value as a text without quotes, or as JSON. A very long one is abbreviated."""
    if not (isinstance(value, str) and value):
        value = msgspec.json.format(_encode(value), indent=0).decode()
    if len(value) > _LONGEST_VALUE:
        return f"(abbreviated: {len(value):,} characters) {value[:1000]}…"
    return value


def pretty(value: str) -> str:
    """Return JSON in a text with one value a line, and any other text as it is."""
    if value[:1] in "[{":
        with suppress(msgspec.DecodeError, RecursionError):
            indented = msgspec.json.format(value, indent=2)
            if len(indented) <= 10 * len(value):  # indentation grows with the square of the depth
                return indented
    return value


FILTERS: Final[dict[str, Callable[..., Any]]] = {
    "address": split_address,
    "clock": clock,
    "count": count,
    "day": day,
    "hits": hits,
    "iso": lambda moment: moment.astimezone(UTC).isoformat(timespec="seconds"),
    "joined": joined,
    "listed": listed,
    "long_time": lambda moment: f"{moment.astimezone(UTC):%a %-d %b %Y, %H:%M} UTC",
    "module": short_module,
    "plain": plain,
    "number": lambda number: f"{number:,}",
    "pretty": pretty,
    "seconds_since": seconds_since,
    "span": span,
    "version": lambda number: f"v{number}",
}
