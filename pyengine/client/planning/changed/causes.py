"""The blocks that `-changed` plans, each with one cause."""

from collections.abc import Iterator, Mapping
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.caching.reasons import PlanCause, Reason

# A dependent that is planned only to save a round.
PRECAUTION: Final = PlanCause(Reason.DOWNSTREAM)
# A sample or a precaution needs no plan, and an unexamined block only one without a refresh.
_LIGHT_REASONS: Final = {Reason.SAMPLE: 0, Reason.DOWNSTREAM: 1, Reason.UNEXAMINED: 2}


class Causes(Mapping[Node, PlanCause]):
    """A scope. A block keeps its first cause, unless a later one needs more of the plan."""

    def __init__(self) -> None:
        self._causes: dict[Node, PlanCause] = {}

    def add(self, causes: Mapping[Node, PlanCause]) -> None:
        """Add blocks, or give a precise cause to those that were only precautions."""
        for node, cause in causes.items():
            if node not in self._causes or _weight(cause) > _weight(self._causes[node]):
                self._causes[node] = cause

    def remove(self, nodes: set[Node]) -> None:
        """Take blocks out of the scope."""
        for node in nodes:
            del self._causes[node]

    def remove_precautions(self) -> bool:
        """Keep only the blocks that must be planned. Return whether there were others."""
        precautions = self.with_reason(PRECAUTION.reason)
        self.remove(precautions)
        return bool(precautions)

    def remove_samples(self) -> bool:
        """Take the samples (samples.py) out of the scope. Return whether there were any."""
        samples = self.samples
        self.remove(samples)
        return bool(samples)

    @property
    def samples(self) -> set[Node]:
        """Return the blocks that are planned only to check the places of their providers."""
        return self.with_reason(Reason.SAMPLE)

    def with_reason(self, reason: Reason) -> set[Node]:
        """Return the blocks that are planned for one reason."""
        return {node for node, cause in self._causes.items() if cause.reason is reason}

    def __getitem__(self, node: Node) -> PlanCause:
        return self._causes[node]

    def __iter__(self) -> Iterator[Node]:
        return iter(self._causes)

    def __len__(self) -> int:
        return len(self._causes)


def _weight(cause: PlanCause) -> int:
    return _LIGHT_REASONS.get(cause.reason, len(_LIGHT_REASONS))
