"""How Terraform plans a cut in one round. The cut itself only says which blocks it sees."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node


@dataclass(frozen=True)
class RoundOptions:
    """The strategy chooses these, and -skip-reverts may add to them."""

    # If false, the slice only sees all its objects, until it is narrowed for the apply.
    takes_lock: bool = True
    # The plan only finds the changes, without a refresh. Another one follows.
    is_probe: bool = False
    # The probe only serves to spare refreshes, so a plan with a refresh may take its place.
    is_optional: bool = False
    # The addresses for -target that kl has chosen. Without any, Terraform plans all instances.
    targets: Sequence[str] = ()
    # Despite the targets, Terraform evaluates all local values, outputs and validations.
    evaluates_all: bool = False
    # The instances that the slice lacks, so that the plan does not destroy them.
    hidden: Sequence[str] = ()
    # Further instances that it lacks, only to save time (caching/siblings.py).
    idle: Sequence[str] = ()
    # The blocks that -skip-reverts keeps at their stored values.
    frozen: frozenset[Node] = frozenset()
    # Whether -skip-reverts leaves out any change.
    skips_reverts: bool = False
    # The plan ignores `prevent_destroy`, to find reverts. Another one follows.
    allows_destroy: bool = False
    # If false, no installed provider is started, or even verified against the lock file.
    has_providers: bool = True


# A plan of all instances, under a lock.
ORDINARY: Final = RoundOptions()
