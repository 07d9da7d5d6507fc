"""The summary of one state's refresh, for the printed table and for the webhook.

Drift is a change made outside Terraform. It stays open until it is settled, for example by an
apply, or accepted. A summary has all open drift, and separately the drift that this run found.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Self, TypeVar

from msgspec import Struct

from pyengine.client.connections import ServerClient, Work
from pyengine.errors import KilolockError
from pyengine.refresh.providers import Session
from pyengine.refresh.result import Change, Listing, Message, Result
from pyengine.text.wording import listed, one_line

T = TypeVar("T")
# Runs a coroutine function with a client of one server or database, and returns its result.
Use = Callable[[Work[Any]], Any]


class RefreshSummary(Struct):
    """The summary of one state's refresh. -json prints these fields."""

    state: str
    # The number of objects that were checked.
    checked: int = 0
    # The addresses at which this refresh found drift.
    drift: Sequence[str] = ()
    error: str | None = None
    # Only kl's own warnings, since a provider's may contain secrets.
    warnings: Sequence[str] = ()
    # All addresses that need review, including those from earlier refreshes.
    open_drift: Sequence[str] = ()


@dataclass(frozen=True)
class RefreshTarget:
    """A state or a slice, and the way to its server. One job may use several servers."""

    use: Use
    state: str
    slice: str = ""
    # Tells the servers of a job apart. Empty for the one in the command's own settings.
    server: str = ""

    def call(self, type_: type[T], function: str, **arguments: Any) -> T:  # noqa: ANN401
        """Call a function of `kl` that takes the state and the slice."""
        arguments |= {"state": self.state, "slice": self.slice}
        result: T = self.use(lambda client: Session(client).call(type_, function, **arguments))
        return result


@dataclass(frozen=True)
class RefreshOutcome:
    """A row of a job's report."""

    summary: RefreshSummary
    # None for a root module whose state is unknown, or whose server cannot be used.
    target: RefreshTarget | None = None
    # The refresh returned a result, so it has stored its own run.
    has_result: bool = False
    listings: Sequence[Listing] = ()

    @classmethod
    def of(cls, summary: RefreshSummary, target: RefreshTarget, result: Result | str) -> Self:
        """Return the outcome of a refresh that has a result or an error message."""
        if isinstance(result, str):
            return cls(summary, target)
        return cls(summary, target, has_result=True, listings=result.listings)


async def summarize(
    client: ServerClient, outcome: Result | str, state: str, slice_name: str = ""
) -> RefreshSummary:
    """Summarize the result or the error of a refresh, and add the drift that was open before."""
    summary = RefreshSummary(state)
    changes = []
    if isinstance(outcome, str):
        summary.error = outcome
    else:
        changes = outcome.changes
        summary.checked = outcome.resources_checked
        # The warnings of providers have the generic code "warning".
        summary.warnings = merged(
            warning for warning in outcome.warnings if warning.code != "warning"
        )
        if outcome.status == "superseded":
            summary.warnings = [*summary.warnings, describe_superseded(outcome)]
        elif outcome.has_failed:
            failures = [
                f"{failure.address or failure.provider}: {failure.message}"
                for failure in outcome.failures
            ]
            summary.error = listed(failures, 1) or outcome.error_summary

    stored = []
    try:
        stored = await Session(client).call(
            list[Change], "open_drift", state=state, slice=slice_name
        )
    except KilolockError as exc:
        if not summary.error:
            summary.warnings = [*summary.warnings, f"cannot list earlier drift: {exc.message}"]

    # A dry run stores nothing, so its changes replace the stored drift here.
    replaced = {str(change) for change in changes if change.is_drift or change.kind == "settled"}
    earlier = [change for change in stored if str(change) not in replaced]
    summary.drift = _drift_addresses(changes)
    summary.open_drift = _drift_addresses([*changes, *earlier])
    return summary


def describe_superseded(result: Result) -> str:
    """Return the notice for a superseded refresh."""
    return f"not covered: the refresh stored nothing, because {result.error_summary}"


def _drift_addresses(changes: Sequence[Change]) -> list[str]:
    """Return the addresses of the changes that count as drift, and mark unconfirmed deletions."""
    drift = [change for change in changes if change.is_drift]
    return [f"{change} (not confirmed)" if change.is_kept else str(change) for change in drift]


def merged(messages: Iterable[Message]) -> list[str]:
    """Return one line for each distinct message, with the first object that it concerns."""
    subjects: dict[str, list[str]] = {}
    for item in messages:
        subjects.setdefault(item.message, []).append(item.address or item.provider)
    return [
        f"{listed(names, 1)}: {one_line(message)}" if any(names) else one_line(message)
        for message, names in subjects.items()
    ]
