"""Plan one root module and apply that plan, unless a guard stops it."""

from cli.applying.scope import apply_request
from cli.configuration.checkout import Checkout
from cli.output import print_notice
from cli.planning.entry import Planned, no_input
from cli.planning.root_module import RootModule
from cli.planning.rounds import Round
from cli.planning.summary import records_of
from cli.roots.outcome import RootOutcome, Status
from cli.roots.reviewing import guards
from cli.roots.reviewing.review_file import ReviewedRoot
from cli.roots.running.jobs import Confirm
from cli.roots.running.work import Job


def apply_root(
    job: Job,
    module: RootModule,
    confirm: Confirm | None,
    reviewed: ReviewedRoot | None,
    *,
    accept_deletions: bool,
) -> RootOutcome:
    """confirm: None if the apply is unattended. reviewed: the bound, if there is a review file."""
    refusal: RootOutcome | None = None

    def approve(planned: Planned) -> bool:
        nonlocal refusal
        last = planned.last
        job.check_reads(module, last)
        lost = None if accept_deletions else guards.find_wrong_account(last.plan)
        if lost and confirm:  # the user can overrule it
            print_notice(f"warning: {lost}, or answer yes")
        reason = (None if confirm else lost) or _find_unreviewed(job, last, reviewed)
        if reason:
            print_notice(reason)
            refusal = RootOutcome(Status.STOPPED, reason)
        elif last.has_changes and confirm and not confirm():
            refusal = RootOutcome(Status.NOT_RUN, "the plan was not approved")
        return refusal is None

    code, planned = apply_request(
        module, job.request, no_input, approve, is_attended=confirm is not None
    )
    if planned and not planned.last.needs_apply:  # it was not offered for approval
        approve(planned)
    if refusal:
        job.end_skipping(module)
        return refusal
    if planned is None:
        return job.failed(module, "the plan failed")
    if code:
        outcome = job.failed(module, "the apply failed")
        is_plain = outcome.detail == "the apply failed"
        outcome.failed_to_destroy = is_plain and bool(planned.last.plan.destroyed)
        return outcome
    outcome = job.conclude(module, planned)
    if planned.last.needs_apply:
        outcome.status = Status.APPLIED
    return outcome


def _find_unreviewed(job: Job, last: Round, reviewed: ReviewedRoot | None) -> str | None:
    if reviewed is None or not last.needs_apply:
        return None
    # An upstream apply, or anyone else, may have written a file since the run began.
    checkout = Checkout(job.root.directory, job.request.flags)
    return guards.find_other_files(job.root, checkout, reviewed) or guards.find_unreviewed(
        records_of(last.plan), reviewed
    )
