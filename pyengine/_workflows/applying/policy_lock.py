"""Check the mandatory policies again under the apply's lock, before Terraform starts.

Terraform would lock, and then change the infrastructure at once. So kl takes that lock itself, and
the server passes it on to Terraform (sql/functions/locks/pass_lock.sql). The rule for the second
check is in sql/functions/policies/policy_basis.sql.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from pyengine._workflows.actors import lock_holder
from pyengine._workflows.applying import apply_run
from pyengine._workflows.applying.turns import Turns
from pyengine._workflows.invocation import FAILED, STOPPED, Failure
from pyengine._workflows.planning.guards.policies import read_basis
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.policies.checking import check_plans
from pyengine._workflows.policies.report import PassedCheck
from pyengine._workflows.terraform import flags as terraform_flags
from pyengine.errors import KilolockError
from pyengine.times import parse_seconds

_RETRY_SECONDS: Final = 1
_CHECKED_AGAIN: Final = "a state or a policy has changed, so kl has checked the policies again"


@dataclass(frozen=True)
class PolicyLock:
    """The lock that kl holds for a run until its Terraform asks for it."""

    root: RootModule
    apply_id: str
    # The slice in Terraform's backend address.
    slice: str
    # None if no policy is enforced. Terraform then locks by itself.
    check: PassedCheck | None
    # Whether Terraform locks at all.
    locks: bool

    def confirm(self, flags: Sequence[str], turns: Turns | None) -> Failure | None:
        """Lock, and return None if the plan still passes. Otherwise end the run, unapplied."""
        if self.check is None:
            return None
        failure: Failure | None = Failure(STOPPED, "the apply ended before Terraform started")
        try:
            failure = self._take(flags, turns) or self._check_again(self.check)
        finally:
            if failure:
                self.release()
                apply_run.finish(self.root, self.apply_id, "aborted", failure.reason)
        return failure

    def release(self) -> None:
        """Release the lock, unless Terraform has taken it over."""
        if self.check and self.locks:
            with suppress(KilolockError):  # the end of the run removes or names a remaining lock
                self.root.state.call("unlock_state", lock_id=self.apply_id, slice=self.slice)

    def _take(self, flags: Sequence[str], turns: Turns | None) -> Failure | None:
        """Wait for the lock as long as Terraform would. Return None if that succeeds."""
        if not self.locks:
            return None
        root = self.root
        deadline = time.monotonic() + _read_timeout(turns.add_timeout(flags) if turns else flags)
        info = {"ID": self.apply_id, "Operation": "OperationTypeApply", "Who": lock_holder()}
        with apply_run.watching(root, self.apply_id, turns) as watch:
            while holder := root.state.call("lock_state", lock_info=info, slice=self.slice):
                if time.monotonic() >= deadline:
                    root.reporter.notice(f"Error acquiring the state lock: {holder['ID']}")
                    return Failure(FAILED, "the state was locked, so nothing was applied")
                watch(None)
                time.sleep(_RETRY_SECONDS)
        return None

    def _check_again(self, check: PassedCheck) -> Failure | None:
        """Repeat a check if its result may be outdated. Return None if the plan still passes."""
        root = self.root
        if read_basis(root) == check.basis:
            return None
        report = check_plans(root.invocation, root.settings, check.plans, check.ignored)
        if report.refusal is None:
            return None
        for notice in [_CHECKED_AGAIN, *report.lines(), report.refusal]:
            root.reporter.notice(notice)
        return Failure(STOPPED, report.refusal)


def _read_timeout(flags: Sequence[str]) -> int:
    text = terraform_flags.values(["-lock-timeout=0s", *flags], "-lock-timeout")[-1]
    try:
        return parse_seconds(text)
    except ValueError as exc:
        raise KilolockError("invalid_request", f"invalid -lock-timeout: {exc}") from exc
