"""Turn a root's finished plan or preview into its outcome, once the guards have judged it."""

from collections.abc import Callable
from functools import cache, partial

from pyengine.client.configuration.values.variables import Variables
from pyengine.client.notices import as_warning
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.guards.judging import judge
from pyengine.client.planning.guards.links import find_links, read_moves
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reporting.affected_states import reader_notices
from pyengine.client.planning.reporting.reverted_drift import warn_of_reverted_drift
from pyengine.client.planning.reverts.messages import warn_of_reverts
from pyengine.client.planning.reverts.search import find_reverts
from pyengine.client.planning.reverts.state_moves import (
    find_reverted_moves,
    warn_of_reverted_moves,
)
from pyengine.client.planning.rounds.one_round import Round, Workplace
from pyengine.client.planning.values.exposure import Previewed
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.running.cases import PlannedRoot
from pyengine.client.roots.running.plan_values import add_values, pass_on_json, read_json
from pyengine.client.roots.running.results import conclude_success, outcome_of
from pyengine.client.roots.running.work import RootTask
from pyengine.client.terraform.masking import without_secrets


def conclude_plan(task: RootTask, module: RootModule, planned: Planned) -> RootOutcome:
    """Report a plan on the stored outputs."""
    outcome = conclude_success(task, module, planned)
    workplace = Workplace(module, planned.last.run, task.request.flags)
    show = cache(partial(read_json, task, module, planned.last, workplace.show))
    pass_on_json(task, module, outcome, planned.last, show)
    for notice in add_values(task, module, outcome, planned.last, show, Previewed()):
        outcome.notices.append(notice)
        task.reporter.notice(notice)
    case = PlannedRoot(
        task, module, planned.last, planned.objection, planned.reverts, planned.reverted_moves
    )
    verdict = judge(case)
    if verdict.refusal:
        return _stop(task, verdict.refusal.reason)
    for warning in verdict.unreported_warnings:
        outcome.notices.insert(0, as_warning(warning.reason))
        task.reporter.notice(as_warning(warning.reason))
    return outcome


def conclude_preview(
    task: RootTask,
    module: RootModule,
    last: Round,
    names: str,
    previewed: Previewed,
    show: Callable[[], bytes],
) -> RootOutcome:
    """Report a preview on the planned outputs of the roots `names`, without their secrets."""
    task.reporter.notice(f"a preview on the planned outputs of {names}; the apply plans it again")
    secrets = previewed.secrets
    task.reporter.output(without_secrets(last.output, secrets))

    links = find_links(module, last.plan, read_moves(module.state))
    outcome = outcome_of(module, last, "preview", links)
    pass_on_json(task, module, outcome, last, show, secrets)
    if task.options.verify and outcome.changes:
        task.drop_receipts()  # or an earlier empty plan could let -changed skip this root
    outcome.detail += f" (preview after {names})"

    outcome.notices += add_values(task, module, outcome, last, show, previewed)
    variables = Variables(module.directory, task.request.flags)
    reverts = find_reverts(module, variables, last.plan, with_doubts=task.request.names_doubts)
    reverted_moves = find_reverted_moves(module, last.plan, task.request.flags)
    verdict = judge(PlannedRoot(task, module, last, None, reverts, reverted_moves))
    if verdict.refusal:
        return _stop(task, verdict.refusal.reason)
    for warning in verdict.unreported_warnings:
        outcome.notices.append(as_warning(warning.reason))
    outcome.notices += warn_of_reverts(reverts, outcome.masked_addresses)
    outcome.notices += warn_of_reverted_moves(reverted_moves, outcome.masked_addresses)
    outcome.notices += warn_of_reverted_drift(module, last.plan, outcome.masked_addresses)
    outcome.notices += reader_notices(module, last.plan, task.request.states_of_run)
    for notice in outcome.notices:
        task.reporter.notice(notice)
    return outcome


def _stop(task: RootTask, reason: str) -> RootOutcome:
    """Return the outcome of a plan that a guard has refused."""
    task.reporter.notice(reason)
    task.drop_receipts()
    return RootOutcome(Status.STOPPED, reason)
