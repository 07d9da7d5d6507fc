"""The checks of an apply, for `judge` in cli/planning/verdict.py, and their messages."""

from collections.abc import Sequence

from cli.applying.overlap import name_overlap
from cli.conflicts.links import OVERRIDE, Link
from cli.invocation import FAILED, Failure
from cli.planning.entry import Planned
from cli.planning.request import Request
from cli.planning.root_module import RootModule
from cli.planning.verdict import Check, Finding, Guard, link_checks
from cli.policies.after_apply import name_added_violations
from cli.policies.report import Report
from cli.text import shorten


def scope_checks(root: RootModule, request: Request, planned: Planned) -> dict[Guard, Check]:
    """Return the checks that depend on how kl has chosen the blocks of a new plan."""
    checks = planned.strategy_checks()
    # The apply of a review file looks further back, to the reviewed version.
    if request.changed and not request.full and root.review is None:
        checks[Guard.OVERLAP] = lambda: name_overlap(root, planned.last.plan)
    return checks


def single_root_checks(policies: Report, links: Sequence[Link]) -> dict[Guard, Check]:
    """Return the checks of any plan, new or saved, that is applied without -recursive."""
    return {Guard.POLICY: lambda: policies.refusal, **link_checks(lambda: links, _name_conflicts)}


def report_refusal(root: RootModule, refusal: Finding) -> None:
    """Say why an apply without -recursive stops. The plan's warnings have named its conflicts."""
    if refusal.guard in (Guard.CONFLICT, Guard.MOVED_HERE):
        root.reporter.notice(f"an apply without a prompt stops here; to continue, add {OVERRIDE}")
    else:
        root.reporter.notice(refusal.reason)


def _name_conflicts(links: Sequence[Link]) -> str:
    addresses = sorted({link.address for link in links if link.stops_apply})
    return f"the plan for {shorten(addresses)} conflicts with another state; see {OVERRIDE}"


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
