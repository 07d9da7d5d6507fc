"""The strategy of `kl plan` and `kl apply` without a scope.

Terraform plans the real directory once, with the user's flags. Most methods therefore do nothing.
They exist so that plain and scoped plans share one planner, with its checks and records.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.syntax.addresses import Node, parse_target
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import FULL_BY_CHOICE, Request
from pyengine.client.planning.reverts.search import Revert
from pyengine.client.planning.round_options import ORDINARY, RoundOptions
from pyengine.client.planning.rounds.one_round import Coverage, Round
from pyengine.client.planning.scoping.lock_access import explain_refused_lock
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError

_GENERATE: Final = "-generate-config-out"


class PlainScope:
    """The `planner.Strategy` that accepts Terraform's own plan."""

    entries = None  # no round is a probe

    def __init__(self, root: RootModule, request: Request) -> None:
        """Keep the flags as they are, even those that narrow the plan."""
        self._root = root
        self.flags = list(request.flags)
        self.pinned: set[Node] = set()

    def cut(self) -> Cut:
        """Raise FallbackError: nothing is cut."""
        raise FallbackError(FULL_BY_CHOICE)

    def options(self, cut: Cut) -> RoundOptions:  # noqa: ARG002
        """Return none, since there is no cut."""
        return ORDINARY

    def targets(self, *, native: bool) -> list[str]:  # noqa: ARG002
        """Add no -target flags."""
        return []

    def drop_precautions(self) -> bool:
        """Return False: there is no scope."""
        return False

    def drop_shortcuts(self, failed: RoundOptions) -> bool:  # noqa: ARG002
        """Return False: this is Terraform's own plan."""
        return False

    def revise(self, last: Round) -> bool:  # noqa: ARG002
        """Return False: the first plan is final."""
        return False

    def coverage(self, last: Round) -> Coverage:  # noqa: ARG002
        """Return everything, or nothing if a flag narrows the plan."""
        return Coverage([]) if terraform_flags.narrows_plan(self.flags) else Coverage()

    def notices(self, last: Round) -> list[str]:
        """Name the idle targets of -destroy, and the file of -generate-config-out."""
        notices = [
            f"warning: -target={target} matches no object to destroy"
            for target in self._find_idle_targets(last)
        ]
        # kl turns Terraform's own hints off.
        names = terraform_flags.values(self.flags, _GENERATE)
        if names and (self._root.directory / names[-1]).exists():
            notices.append(
                f"the generated configuration is in {names[-1]}; review it before you apply"
            )
        return notices

    def _find_idle_targets(self, last: Round) -> Iterator[str]:
        if not terraform_flags.is_on(self.flags, "-destroy"):
            return
        for text in terraform_flags.values(self.flags, "-target"):
            with suppress(KilolockError):  # TF_CLI_ARGS may have a spelling that kl does not know
                target = parse_target(text)
                if not any(target.covers(change.address) for change in last.plan.changes):
                    yield text

    def failure_notices(self) -> list[str]:
        """Explain a refused lock. Other errors are Terraform's own."""
        return explain_refused_lock(self._root, self.flags)

    def objection(self, last: Round, reverts: Sequence[Revert]) -> Objection | None:  # noqa: ARG002
        """Return None: nothing is left out."""
        return None

    def verify(self, last: Round) -> bool:  # noqa: ARG002
        """Return True: this is the full plan."""
        return True
