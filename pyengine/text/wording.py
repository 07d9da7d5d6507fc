"""Counts, lists and ages in messages. kl, kld and the web UI all format them here."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final

_UNITS: Final = ((86_400, "d"), (3600, "h"), (60, "m"), (1, "s"))


def count(number: int, one: str, many: str = "") -> str:
    """Return a number with its noun, such as `1 object` or `1,200 objects`."""
    return f"{number:,} {one if number == 1 else many or one + 's'}"


def listed(names: Sequence[str], most: int = 10) -> str:
    """Return the first names and the number of the others, such as `a, b, c and 2 more`."""
    more = len(names) - most
    return ", ".join(names[:most]) + (f" and {more:,} more" if more > 0 else "")


def one_line(message: str) -> str:
    """Join the lines of a message. Other spaces stay, because they may be part of a name."""
    lines = (line.strip().expandtabs(1) for line in message.splitlines())
    return " ".join(filter(None, lines))


def describe_exhaustion(error: RecursionError | MemoryError) -> str:
    """Return the message for input that has used up the stack or the memory."""
    if isinstance(error, RecursionError):
        return "the input is nested too deeply; check the files and arguments of this command"
    return "out of memory; check the size of this command's files, or allow it more memory"


def age(seconds: int, units: int = 2) -> str:
    """Return a duration in its largest units, two by default, such as `3m 20s`."""
    parts: list[str] = []
    rest = max(seconds, 0)
    for size, unit in _UNITS:
        number, rest = divmod(rest, size)
        if number or parts:
            parts.append(f"{number}{unit}")
    return " ".join(parts[:units]) or "0s"


def seconds_since(moment: datetime | str) -> int:
    """Return the seconds since a time with a zone. A string is in ISO format."""
    if isinstance(moment, str):
        moment = datetime.fromisoformat(moment)
    return int((datetime.now(UTC) - moment).total_seconds())


def ago(moment: datetime | str) -> str:
    """Return the age of a time, such as `3m 20s ago`."""
    return f"{age(seconds_since(moment))} ago"
