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
from cli.roots.running.jobs import Confirm
from cli.roots.running.work import RootTask


def apply_root(task: RootTask, confirm: Confirm, module: RootModule) -> RootOutcome:
    """confirm: prompts the user, if the apply is attended."""
    is_attended = task.options.confirm is not None
    refusal: RootOutcome | None = None

    def approve(planned: Planned) -> bool:
        nonlocal refusal
        last = planned.last
        task.check_reads(module, last)
        lost = None if task.options.accept_deletions else guards.find_wrong_account(last.plan)
        if lost and is_attended:  # the user can overrule it
            print_notice(f"warning: {lost}, or answer yes")
        reason = (None if is_attended else lost) or _check_review(task, last)
        if reason:
            print_notice(reason)
            refusal = RootOutcome(Status.STOPPED, reason)
        elif last.has_changes and is_attended and not confirm():
            refusal = RootOutcome(Status.NOT_RUN, "the plan was not approved")
        return refusal is None

    code, planned = apply_request(module, task.request, no_input, approve, is_attended=is_attended)
    if planned and not planned.last.needs_apply:  # it was not offered for approval
        approve(planned)
    if refusal:
        task.end_skipping()
        return refusal
    if planned is None:
        return task.failed(module, "the plan failed")
    if code:
        return task.failed(module, "the apply failed", planned.last)
    outcome = task.conclude(module, planned)
    if planned.last.needs_apply:
        outcome.status = Status.APPLIED
    return outcome


def _check_review(task: RootTask, last: Round) -> str | None:
    review, root = task.options.review, task.root
    if review is None or not last.needs_apply:
        return None
    # An upstream apply, or anyone else, may have written a file since the run began.
    difference = guards.find_difference(root, Checkout(root.directory, task.request.flags), review)
    return difference or guards.name_unreviewed(records_of(last.plan), review.by_name[root.name])
