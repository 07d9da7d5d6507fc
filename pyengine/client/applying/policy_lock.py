"""Check the mandatory policies again under the apply's lock, before Terraform starts.

Terraform would lock, and then change the infrastructure at once. So kl takes that lock itself, and
the server passes it on to Terraform (sql/functions/locks/pass_lock.sql). The rule for the second
check is in sql/functions/policies/policy_basis.sql.

With an enforced policy, this is the only way for Terraform to get an apply's lock, so kl takes it
even for a plan that changes no object (sql/functions/locks/enforced_policies.sql).
"""

import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyengine.client.actors import lock_holder
from pyengine.client.applying import apply_run, run_identity
from pyengine.client.applying.turns import Turns
from pyengine.client.invocation import FAILED, STOPPED, Failure
from pyengine.client.planning.guards.policies import read_basis
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.policies.checking import check_plans, enforced_policies
from pyengine.client.policies.report import PassedCheck
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError
from pyengine.text.times import parse_seconds

_RETRY_SECONDS: Final = 1
_CHECKED_AGAIN: Final = "a state or a policy has changed, so kl has checked the policies again"


@dataclass(frozen=True)
class PolicyLock:
    """The lock that kl holds for a run until its Terraform asks for it."""

    root: RootModule
    apply_id: str
    # The slice in Terraform's backend address.
    slice: str
    # None if no mandatory policy had to check the plan.
    check: PassedCheck | None
    # Whether Terraform locks at all.
    locks: bool

    def confirm(self, plan: Plan, flags: Sequence[str], turns: Turns | None) -> Failure | None:
        """Lock, and return None if the plan still passes. Otherwise end the run, unapplied."""
        if not self._is_needed:
            return None
        failure: Failure | None = Failure(STOPPED, "the apply ended before Terraform started")
        try:
            failure = self._admit(plan) or self._take(flags, turns) or self._check_again()
        finally:
            if failure:
                self.release()
                apply_run.finish(self.root, self.apply_id, "aborted", failure.reason)
        return failure

    def take_for_outputs(self, flags: Sequence[str]) -> bool:
        """Lock for a further Terraform of the run, if necessary. Return whether it can start."""
        return not self._enforced or self._take(flags, None) is None

    def identify(self, run: Run, plan: Path) -> tuple[Path, dict[str, str]]:
        """Return the plan file and the variables with which a Terraform gets this lock."""
        if not self._is_needed:
            return plan, {}
        return run_identity.identify(self.root, run, plan, self.apply_id)

    def release(self) -> None:
        """Release the lock, unless Terraform has taken it over."""
        if self._is_needed and self.locks:
            with suppress(KilolockError):  # the end of the run removes or names a remaining lock
                self.root.state.call("unlock_state", lock_id=self.apply_id, slice=self.slice)

    @contextmanager
    def released_on_error(self) -> Iterator[None]:
        """Release the lock if an error or a signal keeps Terraform from starting."""
        try:
            yield
        except BaseException:
            self.release()
            raise

    @property
    def _enforced(self) -> list[str]:
        return enforced_policies(self.root.invocation, self.root.settings)

    @property
    def _is_needed(self) -> bool:
        """Return whether kl must lock. Otherwise Terraform locks by itself."""
        return bool(self.check or self._enforced)

    def _admit(self, plan: Plan) -> Failure | None:
        """Report the check to the server. Return None if the enforced policies admit the run."""
        if not self._enforced:
            return None
        passed: Sequence[str] = []
        ignored: Collection[str] = []
        if not plan.managed:  # such a plan can add no violation
            passed = self._enforced
        elif self.check:
            passed, ignored = self.check.passed, self.check.ignored
        try:
            self.root.state.call(
                "admit_apply",
                apply_id=self.apply_id,
                passed=list(passed),
                ignored=list(ignored),
                slice=self.slice,
            )
        except KilolockError as exc:
            if exc.code != "forbidden":
                raise
            return self._stop(exc.message, [name for name in self._enforced if name not in passed])
        return None

    def _stop(self, reason: str, policies: Sequence[str] = ()) -> Failure:
        self.root.reporter.notice(reason)
        return Failure(STOPPED, reason, policies=policies)

    def _take(self, flags: Sequence[str], turns: Turns | None) -> Failure | None:
        """Wait for the lock as long as Terraform would. Return None if that succeeds."""
        if not self.locks:
            return None
        root = self.root
        deadline = time.monotonic() + _read_timeout(turns.add_timeout(flags) if turns else flags)
        info = {"ID": self.apply_id, "Operation": "OperationTypeApply", "Who": lock_holder()}
        with apply_run.watching(root, self.apply_id, turns) as watch:
            while holder := root.state.call("lock_state", lock_info=info, slice=self.slice):
                if holder["Operation"] == "refusal":
                    return self._stop(holder["ID"])
                if time.monotonic() >= deadline:
                    root.reporter.notice(f"Error acquiring the state lock: {holder['ID']}")
                    return Failure(FAILED, "the state was locked, so nothing was applied")
                watch(None)
                time.sleep(_RETRY_SECONDS)
        return None

    def _check_again(self) -> Failure | None:
        """Repeat a check if its result may be outdated. Return None if the plan still passes."""
        root, check = self.root, self.check
        if check is None or read_basis(root) == check.basis:
            return None
        report = check_plans(root.invocation, root.settings, check.plans, check.ignored)
        if report.refusal is None:
            return None
        for notice in [_CHECKED_AGAIN, *report.lines()]:
            root.reporter.notice(notice)
        return self._stop(report.refusal, report.blocking_names)


def _read_timeout(flags: Sequence[str]) -> int:
    text = terraform_flags.values(["-lock-timeout=0s", *flags], "-lock-timeout")[-1]
    try:
        return parse_seconds(text)
    except ValueError as exc:
        raise KilolockError("invalid_request", f"invalid -lock-timeout: {exc}") from exc
