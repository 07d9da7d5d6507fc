"""Word which states the drift results cover, for `kl drift` and for the webhook.

The function kl.last_refreshes decides. It knows the refreshes of all commands, so a job can consist
of several, and none of them calls a state uncovered that another one covers.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from pyengine.text.wording import count

# Why a state is not covered, for each value of `coverage`, the most urgent first.
_REASONS: Final = {
    "failed": "the last refresh failed",
    "outdated": "a write failed to update the drift",
    "superseded": "the last refresh was superseded",
    "never refreshed": "never refreshed",
    "only in slices": "refreshed only in some slices",
    "encrypted": "encrypted by the client",
}


class LastRefresh(Struct):
    """A row of kl.last_refreshes."""

    name: str
    objects: int
    encrypted: bool
    # None if the state or one of its slices was never refreshed, or cannot be.
    refreshed_at: datetime | None
    # The slices that had a refresh of their own.
    slices: list[str]
    coverage: str
    attempted_at: datetime | None = None

    @property
    def is_covered(self) -> bool:
        """Return whether the state's drift is known."""
        return self.coverage == "covered"


def count_covered(states: Sequence[LastRefresh]) -> str:
    """Return a phrase such as "5 of 6 states covered"."""
    covered = sum(state.is_covered for state in states)
    return f"{covered:,} of {count(len(states), 'state')} covered"


def group_uncovered(states: Sequence[LastRefresh]) -> dict[str, list[str]]:
    """Return the names of the states that are not covered, by the reason."""
    groups: dict[str, list[str]] = {reason: [] for reason in _REASONS.values()}
    for state in states:
        if state.coverage == "never refreshed" and state.slices:
            groups[_REASONS["only in slices"]].append(state.name)
        elif not state.is_covered:
            groups.setdefault(_REASONS.get(state.coverage, state.coverage), []).append(state.name)
    return {reason: names for reason, names in groups.items() if names}


def describe_count(unmanaged: int, problems: int = 0) -> str:
    """Word a row of kl.count_unmanaged. Zero must not read as if there were none anywhere."""
    words = f"{count(unmanaged, 'unmanaged object')} among the listed types and regions"
    return f"{words}, but {count(problems, 'list')} did not succeed" if problems else words
