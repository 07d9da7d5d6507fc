"""End `kl refresh -unmanaged`: say what the listings have found, and what they have not looked at.

pyengine/refresh lists after each refresh. The results belong to an environment, so they are
reported once for each, when all refreshes have ended.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from msgspec import Struct

from pyengine.client.connections import ServerClient
from pyengine.client.refreshing.coverage import describe_count
from pyengine.client.refreshing.summary import RefreshOutcome, RefreshTarget
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.refresh.aws import RELEASE
from pyengine.refresh.providers import Session
from pyengine.settings.state_url import environment_of
from pyengine.text.wording import one_line


class Gap(Struct, frozen=True):
    """A row of kl.unmanaged_gaps."""

    cause: str
    message: str


class _Counted(Struct):
    objects: int
    lists: int
    problems: int


@dataclass(frozen=True)
class ListedEnvironment:
    """An environment in which the command has refreshed a state."""

    # One of those states.
    target: RefreshTarget
    gaps: Sequence[Gap]


def report_listings(
    reporter: Reporter, outcomes: Sequence[RefreshOutcome]
) -> list[ListedEnvironment]:
    """Report the errors of the lists, and then the count and the gaps of each environment."""
    for line in [*_describe_errors(outcomes), *_describe_old_providers(outcomes)]:
        reporter.notice(line)
    if not any(outcome.listings for outcome in outcomes):
        reporter.notice("this run has listed nothing: it has refreshed no state with AWS objects")

    targets = {
        (target.server, environment_of(target.state)): target
        for outcome in outcomes
        if (target := outcome.target) and outcome.has_result and not _find_refusal([outcome])
    }
    environments = []
    for (_, name), target in targets.items():
        start = f"{name}: " if len(targets) > 1 and name else ""
        try:
            counted, gaps = target.use(partial(_read_results, environment=name))
        except KilolockError as exc:
            reporter.notice(f"{start}cannot count the unmanaged objects: {exc.message}")
            continue
        if counted.lists:
            words = describe_count(counted.objects, counted.problems)
            reporter.notice(f"{start}{words}; see kl unmanaged")
        for gap in gaps:
            reporter.notice(start + gap.message)
        environments.append(ListedEnvironment(target, gaps))
    return environments


def require_allowed(outcomes: Sequence[RefreshOutcome]) -> None:
    """Raise `forbidden` if the token may not list. Unlike a failed list, that never heals."""
    if refusal := _find_refusal(outcomes):
        raise KilolockError("forbidden", f"the refresh has run, but -unmanaged has not: {refusal}")


async def _read_results(client: ServerClient, environment: str) -> tuple[_Counted, list[Gap]]:
    call = partial(Session(client).call, environment=environment)
    (counted,) = await call(list[_Counted], "count_unmanaged")
    return counted, await call(list[Gap], "unmanaged_gaps")


def _find_refusal(outcomes: Sequence[RefreshOutcome]) -> str | None:
    for outcome in outcomes:
        for listing in outcome.listings:
            if listing.is_refused:
                return listing.errors[-1]
    return None


def _describe_errors(outcomes: Sequence[RefreshOutcome]) -> list[str]:
    return [
        f"{outcome.summary.state}: cannot list {listing.account or listing.provider}:"
        f" {one_line(error)}"
        for outcome in outcomes
        for listing in outcome.listings
        if not listing.is_refused
        for error in listing.errors
    ]


def _describe_old_providers(outcomes: Sequence[RefreshOutcome]) -> list[str]:
    """Return a line for each account in which no provider of this command can list."""
    listings = [listing for outcome in outcomes for listing in outcome.listings if listing.account]
    served = {listing.account for listing in listings if listing.can_list}
    versions = {listing.account: listing.version for listing in listings}
    return [
        f"cannot list {account}: its provider has version {version}; one root module with objects"
        f" in the account needs {RELEASE} or later"
        for account, version in versions.items()
        if account not in served
    ]
