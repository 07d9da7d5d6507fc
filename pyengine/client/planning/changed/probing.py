"""The phases of `-changed`, which decide how much of the scope a round refreshes.

A *probe* is a round without a refresh, which only finds the changes. The final plan then refreshes
the instances that instances.py has chosen from it.

| From      | Event                                                | To      |
|-----------|------------------------------------------------------|---------|
| UNDECIDED | The scope gets a large block, or meets a lock        | PROBING |
| PROBING   | The scope has stopped growing                        | CHOSEN  |
| PROBING   | The probe has failed                                 | WHOLE   |
| PROBING   | The edit concerns most objects, so no probe has run  | WHOLE   |
| CHOSEN    | The plan must wait for a lock                        | PROBING |
| CHOSEN    | Terraform has planned the real directory, and no cut | WHOLE   |
"""

from enum import Enum, auto

from pyengine.client.planning.changed.instances import InstanceChoice


class Phase(Enum):
    """What the next round plans."""

    # Whole blocks, as does every later round.
    WHOLE = auto()
    # Whole blocks, but probes may follow.
    UNDECIDED = auto()
    # Whole blocks, without a refresh.
    PROBING = auto()
    # The instances of `Probing.choice`.
    CHOSEN = auto()


class Probing:
    """The phase of one plan."""

    def __init__(self, *, is_possible: bool) -> None:
        self.phase = Phase.UNDECIDED if is_possible else Phase.WHOLE
        # The result of the probes. It exists only in the phase CHOSEN.
        self.choice: InstanceChoice | None = None

    @property
    def partial_choice(self) -> InstanceChoice | None:
        """Return the result of the probes, if it lets the final plan leave out instances."""
        return self.choice if self.choice and self.choice.chosen else None

    def start(self) -> None:
        """Make the next round a probe, if that is still possible."""
        if self.phase is not Phase.WHOLE:
            self.phase, self.choice = Phase.PROBING, None

    def choose(self, choice: InstanceChoice) -> None:
        """End the probes with their result."""
        self.phase, self.choice = Phase.CHOSEN, choice

    def stop(self) -> None:
        """Plan whole blocks from now on."""
        self.phase, self.choice = Phase.WHOLE, None

    def fail(self) -> None:
        """Plan whole blocks after a failed round. A choice stays, to give -explain the reason."""
        if self.choice:
            self.choice.give_up("the plan of some instances failed")
        else:
            self.stop()
