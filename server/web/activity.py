"""The latest changes of all states, and the refusals and overrides of enforced policies."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple
from uuid import UUID

from pyengine.errors import KilolockError
from pyengine.text import times
from server.web.reader import Reader
from server.web.routing import Arguments, Page
from server.web.text import read_number

_PAGE_CHANGES: Final = 100
_FILTERS: Final = ("prefix", "author", "since", "until")
_CHANGES: Final = """
    select change.*, now() as read_at
    from kl.list_activity(
        p_prefix => %(prefix)s, p_author => %(author)s, p_since => %(since)s, p_until => %(until)s,
        p_limit => %(most)s, p_until_state_id => %(state_id)s,
        p_until_version_no => %(version_no)s, p_as_of => %(as_of)s
    ) as change
"""
# An event has the columns of a _Position, so that a page can end with one.
_POLICY_EVENTS: Final = """
    select
        event.*, event.occurred_at as created_at, 0 as version_no, now() as read_at,
        (select count(*) from kl.states as s where s.state_id = event.state_id) > 0 as has_page,
        (
            select run.invocation_id
            from kl.apply_runs as run
            where run.state_id = event.state_id and run.apply_id = event.apply_id
        ) as invocation_id
    from kl.list_policy_events(%(prefix)s, %(author)s, %(since)s, %(until)s, %(most)s) as event
"""


class _Position(NamedTuple):
    """The last row of the previous page. Unlike an offset, it stays valid when changes arrive."""

    until: datetime | None
    state_id: UUID | None = None
    version_no: int | None = None
    # When the first page was read.
    as_of: datetime | None = None


async def show_activity(reader: Reader, arguments: Arguments) -> Page:
    """Show one page of the changes that match the filters, newest first."""
    filters = {name: arguments.get(name, "").strip() for name in _FILTERS}
    now = datetime.now(UTC)
    try:
        position = _Position(_read_time("until", filters["until"], now))
        if "before" in arguments:
            position = _read_position(arguments["before"])
        since = _read_time("since", filters["since"], position.as_of or now)
    except KilolockError as exc:
        return "activity.html", {
            "status": exc.http_status,
            "invalid": exc.message,
            "changes": [],
            "filters": filters,
            "is_first": "before" not in arguments,
            "next": None,
        }
    given = position._asdict() | {
        "prefix": filters["prefix"],
        "author": filters["author"] or None,
        "since": since,
        "most": _PAGE_CHANGES + 1,
    }
    changes = await reader.rows(_CHANGES, **given) + await reader.rows(_POLICY_EVENTS, **given)
    changes.sort(key=lambda row: row.created_at, reverse=True)
    has_more = len(changes) > _PAGE_CHANGES
    return "activity.html", {
        "changes": changes[:_PAGE_CHANGES],
        "filters": filters,
        "is_first": "before" not in arguments,
        "next": _format_position(changes[_PAGE_CHANGES - 1], position.as_of) if has_more else None,
    }


def _read_time(name: str, given: str, now: datetime) -> datetime | None:
    """Parse an age such as 24h, or an ISO 8601 date or time. The default time zone is UTC."""
    if not given:
        return None
    try:
        with suppress(ValueError):
            # A "+" that is typed into a URL arrives as a space.
            return _read_iso_time(re.sub(r"(:[0-9.]+) ([0-9:]+)$", r"\1+\2", given.upper()))
        return now - _read_age(given)
    except (ValueError, OverflowError):
        raise KilolockError(
            "invalid_request",
            f"{name} must be an age such as 30m, 24h or 1w, a date such as 2026-07-01, or a time "
            f'such as 2026-07-01T14:30+02:00, not "{given}"',
        ) from None


def _read_age(given: str) -> timedelta:
    if given.isdecimal():  # 24 or 2026 is hardly meant as seconds
        raise ValueError("an age needs a unit")
    return timedelta(seconds=times.parse_seconds(given))


def _read_iso_time(given: str) -> datetime:
    moment = datetime.fromisoformat(given)
    return moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)


def _format_position(change: Any, as_of: datetime | None) -> str:  # noqa: ANN401 - a row of _CHANGES
    created_at, read_at = (
        moment.astimezone(UTC).isoformat().replace("+00:00", "Z")
        for moment in (change.created_at, as_of or change.read_at)
    )
    return f"{created_at}_{change.state_id}_{change.version_no}_{read_at}"


def _read_position(given: str) -> _Position:
    try:
        until, state_id, version_no, as_of = given.split("_")
        return _Position(
            _read_iso_time(until), UUID(state_id), read_number(version_no), _read_iso_time(as_of)
        )
    except (ValueError, OverflowError):
        raise KilolockError(
            "invalid_request", "before is not valid; start again at the first page"
        ) from None
