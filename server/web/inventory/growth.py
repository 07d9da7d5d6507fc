"""The chart of growth: how many of the selected objects existed on some days, and exist now."""

import math
from datetime import UTC, date, datetime, timedelta
from typing import Final, NamedTuple

from pyengine.errors import KilolockError
from server.web.inventory.selection import Selection
from server.web.reader import Reader

_MOST_DAYS: Final = 36
_MONTHLY_FROM: Final = timedelta(days=250)
_TIMEOUT_SHARE: Final = 0.3  # the page is useful without the chart
# The change of the count, by the first midnight at which it shows.
_CHANGES: Final = """
    select
        (event.moment at time zone 'UTC' - interval '1 microsecond')::date + 1 as day,
        sum(event.change) as change
    from ({periods}) as period
    cross join lateral (
        values (period.valid_from, 1), (period.valid_to, -1)
    ) as event (moment, change)
    where event.moment is not null
    group by 1
    order by 1
"""
# A period without rows would look like growth. Objects that can be counted are only masked.
_GAPS: Final = """
    select count(distinct gap.short_name) as states
    from kl.incomplete_states as gap
    where gap.affects_history and not gap.affects_present and gap.objects is null
        and gap.cause <> 'unknown history'
"""
# The states that are older than their history, by the first midnight at which they are known.
_BEGINNINGS: Final = """
    select
        (oldest.created_at at time zone 'UTC' - interval '1 microsecond')::date + 1 as day,
        count(*) as states
    from kl.state_versions as oldest
    where oldest.version_no = 1 and oldest.follows_unknown_history
    group by 1
    order by 1
"""


class Bar(NamedTuple):
    """The number of objects at the start of a day. None is the present."""

    day: date | None
    objects: int
    # The states that may have existed then, but whose history begins later.
    unknown_states: int = 0


class Growth(NamedTuple):
    """The bars of the chart, oldest first, and the number of states that some of them may lack."""

    bars: list[Bar]
    partial_states: int
    # The first day on which no state is older than its history. None if that was always so.
    known_from: date | None = None


async def read_growth(reader: Reader, selection: Selection) -> Growth | None:
    """Return the chart, or None if counting takes too long."""
    periods = selection.subquery("valid_from, valid_to", "kl.inventory_history")
    try:
        async with reader.attempt():
            changes = await reader.rows(_CHANGES.format(periods=periods), _TIMEOUT_SHARE)
            (gaps,) = await reader.rows(_GAPS, _TIMEOUT_SHARE)
            beginnings = await reader.rows(_BEGINNINGS, _TIMEOUT_SHARE)
    except KilolockError as exc:
        if exc.code != "query_busy":
            raise
        return None
    if not changes:
        return Growth([], gaps.states)
    bars = [
        Bar(
            day,
            objects=sum(row.change for row in changes if row.day <= day),
            unknown_states=sum(row.states for row in beginnings if row.day > day),
        )
        for day in _choose_days(changes[0].day, datetime.now(UTC).date())
    ]
    bars.append(Bar(None, sum(row.change for row in changes)))
    return Growth(bars, gaps.states, beginnings[-1].day if beginnings else None)


def _choose_days(first: date, last: date) -> list[date]:
    """Return evenly spaced days of a period. In a long one, each is the first of a month."""
    days = [first + timedelta(days=number) for number in range((last - first).days + 1)]
    if last - first >= _MONTHLY_FROM:
        days = [day for day in days if day.day == 1]
    step = max(1, math.ceil(len(days) / _MOST_DAYS))
    return sorted(days[::-step])
