"""Say how much `kl drift` knows: it shows only what a refresh or an apply has found.

Drift is a change made outside Terraform. An empty list of drift means little if the last refresh is
old, or if there was none. These functions word the messages that tell those cases apart.

In each function, `is_named` is true if the command is about one state, and false if it covers all.
"""

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime

from msgspec import Struct

from cli.output import kl_command, shorten
from pyengine.wording import ago, count


class LastRefresh(Struct, frozen=True):
    """A row of kl.last_refreshes."""

    name: str
    objects: int
    encrypted: bool
    # None if the state was never refreshed as a whole, or cannot be.
    refreshed_at: datetime | None
    # The slices that had a refresh of their own.
    slices: list[str]


def name_empty_result(states: Sequence[LastRefresh], *, is_named: bool) -> str:
    """Return the line for an empty list. It says "no drift" only of refreshed states."""
    refreshed = [state for state in states if state.refreshed_at]
    has_unknown = len(refreshed) < len(states) if is_named else any(map(_is_unknown, states))
    if not refreshed:
        return "drift is unknown" if has_unknown else "no state has resources"
    if has_unknown:
        return f"no drift in {count(len(refreshed), 'refreshed state')}"
    return "no drift"


def describe_age(states: Sequence[LastRefresh], *, is_named: bool) -> list[str]:
    """Return a notice with the age of the oldest results, if there are any."""
    times = [state.refreshed_at for state in states if state.refreshed_at]
    if not times:
        return []
    if is_named:
        return [f"{states[0].name} was last refreshed {ago(times[0])}"]
    return [f"the oldest results are from a refresh {ago(min(times))}"]


def describe_unknown(states: Sequence[LastRefresh], *, is_named: bool) -> list[str]:
    """Return notices for the states whose drift is unknown."""
    if is_named:
        return [_explain(state) for state in states if state.refreshed_at is None]
    by_reason = defaultdict(list)
    for state in filter(_is_unknown, states):
        by_reason[_name_reason(state)].append(state.name)
    return [
        f"drift is unknown for {count(len(names), 'state')} ({reason}): {shorten(names, 5)}"
        for reason, names in by_reason.items()
    ]


def _explain(state: LastRefresh) -> str:
    if state.encrypted:
        return f"{state.name} is encrypted by its client, so it cannot be refreshed"
    if state.slices:
        return f"{state.name} was never refreshed as a whole, only in {shorten(state.slices)}"
    return f"{state.name} was never refreshed; run: {kl_command('refresh', state.name)}"


def _is_unknown(state: LastRefresh) -> bool:
    """Return whether a state may have drift that no refresh has seen. An empty one has none."""
    return state.encrypted or (state.refreshed_at is None and state.objects > 0)


def _name_reason(state: LastRefresh) -> str:
    if state.encrypted:
        return "encrypted by the client"
    return "never refreshed as a whole" if state.slices else "never refreshed"
