"""The recent applies and refreshes of all states, and the root modules of one apply."""

from collections import Counter
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Final

from pyengine.errors import KilolockError
from server.web.overview import SHOWN_DAYS
from server.web.reader import Reader
from server.web.routing import Arguments, Page

_SHOWN_RUNS: Final = 100
_FAILURES: Final = ["failed", "stopped", "incomplete", "expired"]
# The root module whose result comes first here stands for its invocation.
_RESULTS: Final = [*_FAILURES, "aborted", "running", "not run", "applied", "unchanged"]
_RUNS: Final = """
    with roots as (
        -- kl may plan a root module more than once, and the latest run has the result.
        select distinct on (run.invocation_id, run.state_id, run.root)
            run.invocation_id, run.state_id, run.short_name, run.started_at, run.actor, run.status,
            run.result, run.error_summary, run.resources_applied, run.git_commit, run.reviewed,
            run.branch, run.pull_request, run.person
        from kl.apply_runs as run
        -- An invocation that reaches into the period needs its earlier root modules, too.
        where run.started_at > %(since)s - interval '12 hours'
        order by run.invocation_id, run.state_id, run.root, run.started_at desc
    ), ranked as (
        select root.*, 1 = row_number() over (
            partition by root.invocation_id
            order by array_position(%(results)s::text[], root.result), root.started_at
        ) as is_worst
        from roots as root
    ), shown as (
        select
            root.invocation_id,
            (array_agg(root.state_id) filter (where root.is_worst))[1] as state_id,
            min(root.short_name) filter (where root.is_worst) as short_name,
            min(root.started_at) as started_at,
            min(root.actor) as actor,
            array_agg(root.result) as results,
            min(root.error_summary) filter (where root.is_worst) as error_summary,
            sum(root.resources_applied) as objects,
            min(root.git_commit) as git_commit,
            bool_and(root.reviewed) as reviewed,
            min(root.branch) as branch,
            min(root.pull_request) as pull_request,
            min(root.person) as person
        from ranked as root
        group by root.invocation_id
        having max(root.started_at) > %(since)s and bool_or(
            %(only)s in ('', 'apply', root.status)
            or %(only)s = 'failed' and root.result = any (%(failures)s)
        )
        union all
        select
            null, run.state_id, run.short_name, run.started_at, run.actor, array[run.status],
            run.error_summary, run.resources_changed, null, null, null, null, null
        from kl.refresh_runs as run
        where run.started_at > %(since)s and %(only)s in ('', 'refresh', run.status)
        order by started_at desc
        limit %(most)s
    )
    select
        shown.*, (select s.short_name from kl.states as s where s.state_id = shown.state_id) as name
    from shown
    order by shown.started_at desc
"""
_ROOTS: Final = """
    select
        root.*, (select s.short_name from kl.states as s where s.state_id = root.state_id) as name,
        (
            select version.version_no
            from kl.state_versions as version
            where version.state_id = root.state_id and version.version_id = root.to_version_id
                and not version.pruned and version.state_deleted_at is null
        ) as version_no
    from (
        select distinct on (run.state_id, run.root) run.*
        from kl.apply_runs as run
        where run.invocation_id = %(id)s
        order by run.state_id, run.root, run.started_at desc
    ) as root
    order by array_position(%(results)s::text[], root.result), root.started_at
"""


async def show_runs(reader: Reader, arguments: Arguments) -> Page:
    """Show the latest runs, only those of one kind or status, or the one with an ID."""
    if "id" in arguments:
        return await _show_invocation(reader, arguments["id"])
    only = arguments.get("only", "")
    for days in (1, SHOWN_DAYS):  # the views cost time for every run of the period
        since = datetime.now(UTC) - timedelta(days=days)
        runs = await reader.rows(
            _RUNS, since=since, only=only, most=_SHOWN_RUNS, results=_RESULTS, failures=_FAILURES
        )
        if len(runs) == _SHOWN_RUNS:
            break
    return "runs.html", {
        "runs": runs,
        "only": only,
        "days": SHOWN_DAYS,
        "most": _SHOWN_RUNS,
        "count_results": _count_results,
    }


async def _show_invocation(reader: Reader, invocation_id: str) -> Page:
    """Show the root modules of one kl apply, as far as the caller may read their states."""
    roots = await reader.rows(_ROOTS, id=invocation_id, results=_RESULTS)
    if not roots:
        raise KilolockError("apply_run_not_found", f'run "{invocation_id}" not found')
    return "run.html", {
        "roots": roots,
        "first": min(roots, key=lambda root: root.started_at),
        "counts": _count_results(root.result for root in roots),
    }


def _count_results(results: Iterable[str]) -> dict[str, int]:
    """Return the number of root modules with each result, the worst result first."""
    return Counter(sorted(results, key=_RESULTS.index))
