"""The recent applies and refreshes of all states."""

from datetime import UTC, datetime, timedelta
from typing import Final

from server.web.overview import SHOWN_DAYS
from server.web.reader import Reader
from server.web.routing import Arguments, Page

_SHOWN_RUNS: Final = 100
_RUNS: Final = """
    select r.*, (select s.short_name from kl.states as s where s.state_id = r.state_id) as name
    from (
        select u.*
        from (
            select
                'apply' as kind, a.state_id, a.state_name, a.started_at, a.actor, a.status,
                a.error_summary, a.resources_applied as objects, a.git_commit
            from kl.apply_runs as a
            union all
            select
                'refresh', f.state_id, f.state_name, f.started_at, f.actor, f.status,
                f.error_summary, f.resources_changed, null
            from kl.refresh_runs as f
        ) as u
        where u.started_at > %(since)s and %(only)s in ('', u.kind, u.status)
        order by u.started_at desc
        limit %(most)s
    ) as r
    order by r.started_at desc
"""


async def show_runs(reader: Reader, arguments: Arguments) -> Page:
    """Show the latest runs, or only those of one kind or status."""
    only = arguments.get("only", "")
    for days in (1, SHOWN_DAYS):  # the views cost time for every run of the period
        since = datetime.now(UTC) - timedelta(days=days)
        runs = await reader.rows(_RUNS, since=since, only=only, most=_SHOWN_RUNS)
        if len(runs) == _SHOWN_RUNS:
            break
    return "runs.html", {"runs": runs, "only": only, "days": SHOWN_DAYS, "most": _SHOWN_RUNS}
