"""Parse the durations and points in time that users type."""

import math
import re
from datetime import datetime
from decimal import Decimal
from typing import Final

_SECONDS: Final = {
    "millisecond": Decimal("0.001"),
    "second": Decimal(1),
    "minute": Decimal(60),
    "hour": Decimal(3600),
    "day": Decimal(86_400),
    "week": Decimal(7 * 86_400),
    "month": Decimal(30 * 86_400),
    "year": Decimal(365 * 86_400),
}
_UNITS: Final = {name: unit for unit in _SECONDS for name in (unit, f"{unit}s")} | {
    "ms": "millisecond", "s": "second", "sec": "second", "m": "minute", "min": "minute",
    "h": "hour", "d": "day", "w": "week", "mo": "month", "y": "year",
}  # fmt: skip
_TERM: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,2})?)\s?([a-z]+)\s?")
# fromisoformat also takes 20261231 and 2026-12-31-01, which may be a serial and a tag.
_DATE_OR_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d(?:\s.*|T\d.*)?")


def parse_seconds(text: str) -> int:
    """Parse a timeout such as 5m or 1h30m. A bare number is seconds. Raises ValueError."""
    if text.strip().isdecimal():
        return int(text)
    terms = _terms(text, "30s, 5m or 1h30m")
    return math.ceil(sum(amount * _SECONDS[unit] for unit, amount in terms.items()))


def parse_interval(text: str) -> str:
    """Parse a period such as 90d into a PostgreSQL interval. Raises ValueError.

    90 and 6m are refused: reading six months as six minutes would prune a state's history.
    """
    if short := re.fullmatch(r"([\d.]+)\s?m", text.strip().lower()):
        raise ValueError(f"{text!r} is ambiguous; use {short[1]}min or '{short[1]} months'")
    terms = _terms(text, "24h, 90d, 12w or '6 months'")
    return " ".join(f"{amount} {unit}s" for unit, amount in terms.items())


def parse_local_time(text: str) -> datetime | None:
    """Parse an ISO date with an optional time. Without an offset, it is in the local time zone.

    Returns None for text that is no date, and raises ValueError for an invalid date or time.
    """
    text = text.strip().upper()
    if not _DATE_OR_TIME.fullmatch(text):
        return None
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise ValueError('not a valid time; use "2026-12-31 16:00" or 2026-12-31T16:00Z') from None
    if moment.tzinfo:
        return moment
    # Times are printed without fractions, so a second includes all of its fractions.
    return (moment if "." in text else moment.replace(microsecond=999_999)).astimezone()


def _terms(text: str, examples: str) -> dict[str, Decimal]:
    """Return the amount of each unit in a duration."""
    lowered = text.strip().lower()
    found = _TERM.findall(lowered)
    terms = {_UNITS[unit]: Decimal(amount) for amount, unit in found if unit in _UNITS}
    if not terms or len(terms) != len(found) or _TERM.sub("", lowered):
        raise ValueError(f"{text!r} is not a duration; use {examples}")
    return terms
