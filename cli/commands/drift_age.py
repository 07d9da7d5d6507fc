"""Say how much `kl drift` knows: it shows only what a refresh or an apply has found."""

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


def describe_one(state: LastRefresh) -> list[str]:
    """Return a notice with the age of one state's results, or the reason why it has none."""
    if state.refreshed_at:
        return [f"{state.name} was last refreshed {ago(state.refreshed_at)}"]
    if state.encrypted:
        return [f"{state.name} is encrypted by its client, so it cannot be refreshed"]
    if state.slices:
        return [f"{state.name} was never refreshed as a whole, only in {shorten(state.slices)}"]
    return [f"{state.name} was never refreshed; run: {kl_command('refresh', state.name)}"]


def describe_all(states: Sequence[LastRefresh]) -> list[str]:
    """Return notices with the age of the oldest results, and the states that have none."""
    notices = []
    if times := [state.refreshed_at for state in states if state.refreshed_at]:
        notices.append(f"the oldest results are from a refresh {ago(min(times))}")
    unknown: dict[str, list[str]] = {}
    for state in filter(_is_unknown, states):
        unknown.setdefault(_name_reason(state), []).append(state.name)
    for reason, names in unknown.items():
        notices.append(
            f"drift is unknown for {count(len(names), 'state')} ({reason}): {shorten(names, 5)}"
        )
    return notices


def _is_unknown(state: LastRefresh) -> bool:
    """Return whether a state may have drift that no refresh has seen. An empty one has none."""
    return state.encrypted or (state.refreshed_at is None and state.objects > 0)


def _name_reason(state: LastRefresh) -> str:
    if state.encrypted:
        return "encrypted by the client"
    return "never refreshed as a whole" if state.slices else "never refreshed"
