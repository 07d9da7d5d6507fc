"""kl refresh -all: refresh every state with its stored provider configurations."""

import asyncio
import os

from msgspec import Struct

from pyengine._workflows.client import ServerClient
from pyengine._workflows.migration.source_check import check_source
from pyengine._workflows.refreshing.summary import RefreshOutcome, RefreshTarget, Use, summarize
from pyengine._workflows.reporter import Reporter
from pyengine._workflows.text import shorten
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Result
from pyengine.refresh.run import refresh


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
    jobs: int,
) -> list[RefreshOutcome]:
    """Refresh `jobs` states at a time. A failure does not stop the other refreshes."""
    slots = asyncio.Semaphore(jobs)

    async def work(client: ServerClient) -> list[RefreshOutcome]:
        stale = await Session(client).call(list[_Stale], "stale_states", older_than=older_than)

        async def refresh_in_turn(state: str) -> RefreshOutcome:
            async with slots:
                result = await _refresh(reporter, client, state, options, search)
                summary = await summarize(client, result, state)
            return RefreshOutcome.of(summary, RefreshTarget(use, state), result)

        return await asyncio.gather(*(refresh_in_turn(item.name) for item in stale))

    outcomes: list[RefreshOutcome] = use(work)
    # No checkout selects the states, so an abandoned one fails in every run until it is deleted.
    if failed := [outcome.summary.state for outcome in outcomes if outcome.summary.error]:
        reporter.notice(
            f"could not refresh {shorten(failed)}; if a state is no longer in use, remove it with:"
            " kl delete STATE"
        )
    return outcomes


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
