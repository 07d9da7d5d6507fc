"""kl refresh -all: refresh every state with its stored provider configurations."""

import asyncio
import os
from collections.abc import Sequence
from fnmatch import fnmatchcase

from msgspec import Struct

from pyengine.client.connections import ServerClient
from pyengine.client.migration.source_check import check_source
from pyengine.client.refreshing.coverage import LastRefresh
from pyengine.client.refreshing.summary import RefreshOutcome, RefreshTarget, Use, summarize
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.accounts import has_wrong_account
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Result
from pyengine.refresh.run import refresh
from pyengine.text.wording import listed


class _Stale(Struct):
    """A state whose last refresh is older than -older-than, or that never had one."""

    name: str


def refresh_every_state(
    reporter: Reporter,
    use: Use,
    options: Options,
    search: SearchPath,
    *,
    older_than: str,
    only: Sequence[str],
    jobs: int,
) -> list[RefreshOutcome]:
    """Refresh `jobs` states at a time. A failure does not stop the other refreshes."""
    slots = asyncio.Semaphore(jobs)
    in_other_accounts: set[str] = set()

    async def work(client: ServerClient) -> list[RefreshOutcome]:
        stale = await Session(client).call(list[_Stale], "stale_states", older_than=older_than)
        if only:
            await _check_patterns(reporter, client, only)
            stale = [item for item in stale if _matches(item.name, only)]

        async def refresh_in_turn(state: str) -> RefreshOutcome:
            async with slots:
                result = await _refresh(reporter, client, state, options, search)
                summary = await summarize(client, result, state)
            if isinstance(result, Result) and has_wrong_account(result):
                in_other_accounts.add(state)
            return RefreshOutcome.of(summary, RefreshTarget(use, state), result)

        return await asyncio.gather(*(refresh_in_turn(item.name) for item in stale))

    outcomes: list[RefreshOutcome] = use(work)
    # No checkout selects the states, so an abandoned one fails in every run until it is deleted.
    failed = [outcome.summary.state for outcome in outcomes if outcome.summary.error]
    if failed := [state for state in failed if state not in in_other_accounts]:
        reporter.notice(
            f"could not refresh {listed(failed)}; if a state is no longer in use, remove it with:"
            " kl delete STATE"
        )
    return outcomes


def _matches(name: str, patterns: Sequence[str]) -> bool:
    """Return whether a pattern matches a state's name, or the part of it before a slash."""
    return name in patterns or any(
        fnmatchcase(name, pattern.removesuffix("/") + ending)
        for pattern in patterns
        for ending in ("", "/*")
    )


async def _check_patterns(reporter: Reporter, client: ServerClient, only: Sequence[str]) -> None:
    """Raise if a pattern of -only matches no state, whether or not that state is due."""
    states = await Session(client).call(list[LastRefresh], "last_refreshes")
    names = [state.name for state in states]
    for pattern in only:
        if not any(_matches(name, [pattern]) for name in names):
            closest = sorted(names, key=lambda name: pattern not in name)
            known = f"the names are {listed(closest, 5)}" if names else "there are none"
            raise KilolockError("invalid_request", f"-only {pattern} matches no state; {known}")
    encrypted = [state.name for state in states if state.encrypted and _matches(state.name, only)]
    if encrypted:
        reporter.notice(f"not covered (encrypted by the client): {listed(encrypted)}")


async def _refresh(
    reporter: Reporter, client: ServerClient, state: str, options: Options, search: SearchPath
) -> Result | str:
    """Return the result of a refresh, or its error message."""
    try:
        return await refresh(
            Session(client),
            state,
            options,
            search,
            os.environ,
            lambda _done, _total: None,
            on_stall=reporter.notice,
            check_source=check_source,
        )
    except KilolockError as exc:
        return exc.message
