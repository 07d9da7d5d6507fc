"""Track the stage of each root module in a run, and tell decisions.py whose turn has come.

Most roots take only the first of these transitions, and run once:

    PENDING         -> ENDED            it has an outcome, whose `Status` says how it ended
    ENDED           -> PENDING          reason 1 or 4 below
    ENDED           -> AWAITING_PLANS   reason 2
    PENDING         -> PREVIEWED_EARLY  another root awaits its plan
    PENDING         -> AWAITING_PLANS   the same, but the roots before it have no plan yet
    AWAITING_PLANS  -> PENDING          all awaited roots have had an outcome
    PREVIEWED_EARLY -> PENDING          reason 3

There are four reasons to withdraw a root's outcome, so that the scheduler runs it again:

1. It has read a root that kl did not expect, and must run after that root.
2. Its apply would destroy objects that a later root may import. Only that root's plan can tell.
3. It is that later root, and was planned only to show its imports. Its real turn is still to come.
4. A later root of its cycle of reads has changed a value that it reads (see cycles.py).
"""

from collections.abc import Iterable
from enum import Enum, auto

from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.outcome import RootOutcome
from pyengine.client.roots.root import DiscoveredRoot


class Stage(Enum):
    """Where a root module stands in a run."""

    # It is running, or will run once the roots before it have ended.
    PENDING = auto()
    # It cannot run until some other roots have been planned at least once.
    AWAITING_PLANS = auto()
    # It is being planned before its turn. That plan is never applied.
    PREVIEWED_EARLY = auto()
    # It has an outcome. In a cycle, that is final only when the whole cycle has ended.
    ENDED = auto()


class Progress:
    """The stages and outcomes of all roots of a run."""

    def __init__(self, order: Order, *, is_apply: bool) -> None:
        self._order, self._is_apply = order, is_apply
        # The roots that have ended, in the order in which they did. The scheduler adds to this.
        self.outcomes: dict[DiscoveredRoot, RootOutcome] = {}
        # The first outcome of each root, which stays if the root runs again.
        self.first_outcomes: dict[DiscoveredRoot, RootOutcome] = {}
        # For each root, the names of the roots whose first plan it awaits.
        self._awaited: dict[DiscoveredRoot, set[str]] = {}
        self._previewed_early: set[DiscoveredRoot] = set()

    def stage(self, root: DiscoveredRoot) -> Stage:
        """Return where a root stands."""
        if root in self._previewed_early:
            return Stage.PREVIEWED_EARLY
        if root in self.outcomes:
            return Stage.ENDED
        return Stage.AWAITING_PLANS if self._awaited.get(root) else Stage.PENDING

    def is_ready(self, root: DiscoveredRoot) -> bool:
        """Return whether a root's turn has come."""
        if self.stage(root) is Stage.AWAITING_PLANS:
            return False

        order, roots = self._order, self._order.roots
        before = list(order.follows[root])
        if root in order.runs_last:
            # These are the roots that may read any state and their followers, or with -destroy all
            # other roots. They are at the end of the list, and wait for the rest.
            before += roots[: len(roots) - len(order.runs_last)]
        if self._is_apply and len(order.cycles[root]) > 1:
            # The roots of a cycle take turns, so that each sees the outputs of the earlier ones.
            earlier = roots[: roots.index(root)]
            before += [other for other in earlier if other in order.cycles[root]]
        return all(other in self.outcomes for other in reversed(before))

    def start_early_preview(self, root: DiscoveredRoot) -> bool:
        """Return whether to plan a root now, before its turn, because another one awaits that.

        If the roots before it have no plan yet, it awaits those in turn.
        """
        if not any(root.name in names for names in self._awaited.values()):
            return False
        self._await(root, (other.name for other in self._order.follows[root]))
        if self.stage(root) is Stage.AWAITING_PLANS:
            return False
        self._previewed_early.add(root)
        return True

    def note_end(self, root: DiscoveredRoot) -> None:
        """Keep the outcome that the scheduler has just stored, or withdraw it (reasons 1 to 3)."""
        outcome = self.outcomes[root]
        was_early_preview = self.stage(root) is Stage.PREVIEWED_EARLY
        self._previewed_early.discard(root)
        if outcome.early_reads:
            self.run_again(root)
            self._order.learn(root, outcome.early_reads)
            return

        self.first_outcomes.setdefault(root, outcome)
        for names in self._awaited.values():
            names.discard(root.name)

        if outcome.awaits:
            self._await(root, outcome.awaits)
        if outcome.awaits or was_early_preview:
            self.run_again(root)

    def run_again(self, root: DiscoveredRoot) -> None:
        """Withdraw a root's outcome. The scheduler runs every root that has none."""
        del self.outcomes[root]

    def _await(self, root: DiscoveredRoot, names: Iterable[str]) -> None:
        """Make a root wait for those of the named roots that have had no outcome yet."""
        self._awaited[root] = set(names) - {other.name for other in self.first_outcomes}
