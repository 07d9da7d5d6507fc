"""Tell the user of an apply what the guards and the policies have against its plan."""

from pyengine.client.conflicts.links import OVERRIDE
from pyengine.client.invocation import FAILED, Failure
from pyengine.client.notices import as_warning
from pyengine.client.planning.guards.verdict import Guard, Objection, Verdict
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.policies.after_apply import name_added_violations
from pyengine.client.policies.report import Report


def report_warnings(root: RootModule, verdict: Verdict) -> None:
    """Report the warnings that the plan's own notices do not have."""
    for warning in verdict.unreported_warnings:
        root.reporter.notice(as_warning(warning.reason))


def report_refusal(root: RootModule, refusal: Objection) -> None:
    """Say why an apply without -recursive stops. The plan's warnings have named its conflicts."""
    if refusal.guard in (Guard.CONFLICT, Guard.MOVED_HERE):
        root.reporter.notice(f"an apply without a prompt stops here; to continue, add {OVERRIDE}")
    else:
        root.reporter.notice(refusal.reason)


def warn_of_added_violations(
    root: RootModule, report: Report, failure: Failure | None
) -> list[str]:
    """Report and return the violations that an apply has added, and that `report` could not see.

    A failed apply may have added some, too. After an interrupt, kl must exit without delay.
    """
    has_run = failure is None or failure.result == FAILED
    if not has_run or root.binary.interrupts:
        return []
    notices = name_added_violations(root.invocation, root.settings, report)
    for notice in notices:
        root.reporter.notice(notice)
    return notices
