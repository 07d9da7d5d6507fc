"""kl refresh -all: refresh every state with its stored provider configurations."""

import asyncio
import os

from msgspec import Struct

from cli.client import ServerClient
from cli.migration.source_check import check_source
from cli.output import print_notice
from cli.refreshing.summary import Outcome, RefreshSummary, Target, Use, summarize
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Options, Result
from pyengine.refresh.run import refresh


class _Stale(Struct):
    """A state whose last refresh is older than -older-than, or that never had one."""

    name: str


def refresh_every_state(
    use: Use, options: Options, search: SearchPath, *, older_than: str, jobs: int
) -> list[Outcome]:
    """Refresh `jobs` states at a time. A failure does not stop the other refreshes."""
    slots = asyncio.Semaphore(jobs)

    async def work(client: ServerClient) -> list[RefreshSummary]:
        stale = await Session(client).call(list[_Stale], "stale_states", older_than=older_than)

        async def refresh_in_turn(state: str) -> RefreshSummary:
            async with slots:
                return await _refresh(client, state, options, search)

        return await asyncio.gather(*(refresh_in_turn(item.name) for item in stale))

    return [Outcome(summary, Target(use, summary.state)) for summary in use(work)]


async def _refresh(
    client: ServerClient, state: str, options: Options, search: SearchPath
) -> RefreshSummary:
    outcome: Result | str
    try:
        outcome = await refresh(
            Session(client),
            state,
            options,
            search,
            os.environ,
            lambda _done, _total: None,
            on_stall=print_notice,
            check_source=check_source,
        )
    except KilolockError as exc:
        outcome = exc.message
    return await summarize(client, outcome, state)
