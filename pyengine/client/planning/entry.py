"""The entry point of planning, for `kl plan` and `kl apply` in one root module.

1. Ask for missing variables, and choose the strategy, which decides which blocks are planned.
2. Let the planner run Terraform in rounds, until the strategy accepts the plan.
3. Update the server's records, check the policies, and look for effects on other states.
4. Report Terraform's plan and kl's notices. The caller then has the guards judge the plan.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Final

from pyengine.client.configuration.values.variables import Variables
from pyengine.client.conflicts.links import Link, warnings
from pyengine.client.planning.changed.seen_drift import require_refresh_of_drift
from pyengine.client.planning.changed.strategy import ChangedScope
from pyengine.client.planning.destroyed import record_destroyed
from pyengine.client.planning.guards import policies
from pyengine.client.planning.guards.judging import Case
from pyengine.client.planning.guards.links import find_links, read_moves
from pyengine.client.planning.guards.verdict import Objection
from pyengine.client.planning.moves import settle_followed
from pyengine.client.planning.named.strategy import NamedScope
from pyengine.client.planning.plain import PlainScope
from pyengine.client.planning.planner import Planner, Strategy
from pyengine.client.planning.preparing.missing_init import advise_token
from pyengine.client.planning.preparing.program import require_same_program
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records import state_reads
from pyengine.client.planning.reporting.affected_states import reader_notices
from pyengine.client.planning.reporting.reverted_drift import warn_of_reverted_drift
from pyengine.client.planning.reporting.unfinished_runs import (
    name_blocking_lock,
    read_unfinished,
    warn_of_unfinished,
)
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.base.origins import Origins
from pyengine.client.planning.reverts.clean_plans import record_clean_plan
from pyengine.client.planning.reverts.messages import (
    warn_of_refusal,
)
from pyengine.client.planning.reverts.search import (
    Revert,
)
from pyengine.client.planning.reverts.shared_values import SourceHashes, hash_source
from pyengine.client.planning.reverts.source import (
    RunSource,
    describe_source,
)
from pyengine.client.planning.reverts.state_moves import (
    StateMove,
    find_reverted_moves,
    warn_of_reverted_moves,
)
from pyengine.client.planning.rounds.one_round import PlanFailedError, Round, Workplace
from pyengine.client.planning.scoping.hints import names
from pyengine.client.planning.skip_reverts import report as skip_report
from pyengine.client.planning.skip_reverts.selection import SkippedReverts
from pyengine.client.planning.undoing import conclude_skipping, judge_reverts, name_default_tags
from pyengine.client.policies.report import Report
from pyengine.client.terraform import errors
from pyengine.client.terraform import flags as terraform_flags

_BAD_REQUEST: Final = re.compile(r"Unexpected\s+HTTP\s+response\s+code\s+400")


@dataclass(frozen=True)
class Planned:
    """A plan that was shown to the user, with what kl knows about it."""

    strategy: Strategy
    # The final run of `terraform plan`.
    last: Round
    # What the strategy has against saving or applying the plan as it is, or None.
    objection: Objection | None
    notices: list[str]
    # The plan's conflicts with other states, such as destroying an object that one of them uses.
    links: list[Link]
    # The objects that `kl state mv -to-state` has moved, and whose blocks may not have followed.
    moves: list[Link]
    # The apply settles the moves up to this version of the state. With 0, it settles none.
    version_no: int
    # Empty with -recursive, whose check includes other root modules.
    policies: Report
    # The runs whose changes the plan may undo.
    reverts: list[Revert]
    reverted_moves: list[StateMove]
    # The edits that an apply of the plan records.
    source: RunSource | None
    # Returns the hashes that it records, too. They are computed once, and only on demand.
    hash_source: Callable[[], SourceHashes]
    # With -skip-reverts: the IDs of the runs whose changes it has left alone.
    skipped_runs: list[str] | None
    # With -skip-reverts: the outputs to which this checkout gives the value that such a run wrote.
    equal_outputs: list[str]
    # With -skip-reverts: the apply changes an output that Terraform's plan does not show.
    has_pending_outputs: bool


class NewPlan(Case):
    """The case of a plan that kl has just made without -recursive."""

    def __init__(self, root: RootModule, request: Request, planned: Planned) -> None:
        self.invocation, self.request, self.root = root.invocation, request, root
        self.last, self.plan, self.objection = planned.last, planned.last.plan, planned.objection
        self.links, self.policies, self.reverts = planned.links, planned.policies, planned.reverts
        self.reverted_moves = planned.reverted_moves


def plan_request(planner: Planner, request: Request) -> Planned:
    """Plan, and report the result. Raises PlanFailedError after reporting Terraform's errors."""
    root = planner.root
    require_same_program(root)
    variables = Variables(root.directory, request.flags)
    if terraform_flags.allows_input(request.flags) and not variables.unreadable:
        _ask_for_missing(root, variables)
    strategy, version_no = _choose_strategy(root, variables, request)
    seen_no = _version_before_plan(root, request, version_no)
    origins = Origins(root, variables, request.flags, planner.fallback)
    skipped = SkippedReverts(root, variables, request, origins) if request.skip_reverts else None
    try:
        last = planner.plan(strategy, skipped)
    except PlanFailedError as exc:
        _report_failure(root, request, strategy, skipped, exc)
        raise

    if isinstance(strategy, ChangedScope):
        last = replace(last, place=strategy.place)
    _record_drift(root, strategy, last)
    last = state_reads.conclude(root, request, last)
    moves = read_moves(root.state)
    if last.options.skips_reverts:
        version_no = 0  # the plan does not show that the checkout agrees with the state
    matches_state = request.is_complete and not (request.is_destroy or last.has_changes)
    if request.command == "plan" and matches_state:
        moves = settle_followed(root, variables, last.plan, moves, version_no)

    links = find_links(root, last.plan, moves)
    # A run that ends between two rounds may be in none of them, so the apply compares it.
    compared_no = seen_no if skipped and seen_no else None
    hashes = cache(partial(hash_source, root, last.plan, strategy.flags, compared_no))
    if skipped:
        reverts, objection, notices = conclude_skipping(
            root, variables, request, skipped, last, hashes
        )
    else:
        reverts, notices = judge_reverts(root, variables, request, origins, last)
        objection = None
    notices += name_default_tags(
        root, last, [each for each in reverts if each.stops_apply or objection]
    )
    left_out = last.options.hidden if last.options.skips_reverts else ()
    reverted_moves = find_reverted_moves(root, last.plan, request.flags, left_out)
    notices += warn_of_reverted_moves(reverted_moves)
    coverage = strategy.coverage(last)
    planned = Planned(
        strategy,
        last,
        objection or strategy.objection(last, reverts),
        strategy.notices(last) + warn_of_refusal(root, last.plan) + notices,
        links,
        moves,
        version_no,
        _check_policies(root, request, last),
        reverts,
        reverted_moves,
        source=describe_source(root, variables, last, coverage) if request.will_apply else None,
        hash_source=hashes,
        skipped_runs=sorted(skipped.run_ids) if skipped else None,
        equal_outputs=sorted(node.name for node in skipped.equal_outputs) if skipped else [],
        has_pending_outputs=bool(skipped and skipped.has_pending_outputs),
    )
    record_clean_plan(root, variables, last, coverage, seen_no, skipped.changing if skipped else ())
    planned.notices.extend(warn_of_reverted_drift(root, last.plan))
    planned.notices.extend(_name_other_states(root, request, planned))
    if request.command == "plan" and not request.is_recursive:  # that also covers skipped roots
        planned.notices.extend(warn_of_unfinished(root.state.name, read_unfinished(root.state)))
    if last.outdated:
        planned.notices.append(
            "the state may have other dependencies, another lifecycle setting or another provider"
            f" configuration for {names(last.outdated)}; kl apply stores the new ones"
        )

    if request.will_apply and last.cut and last.plan.destroyed:
        record_destroyed(root, strategy, last)
    _report_plan(root, request, planned)
    return planned


def _record_drift(root: RootModule, strategy: Strategy, last: Round) -> None:
    """Pass the drift of a plan on to `-changed`, unless its cached results have it already."""
    if not (isinstance(strategy, ChangedScope) and strategy.caches_results):
        require_refresh_of_drift(root, last)


def _report_failure(
    root: RootModule,
    request: Request,
    strategy: Strategy,
    skipped: SkippedReverts | None,
    exc: PlanFailedError,
) -> None:
    root.reporter.output(exc.output)
    root.report_locks()
    if advice := name_blocking_lock(root.state, exc.output or exc.printed):
        root.reporter.notice(advice)
    if advice := advise_token(root.binary, exc.output or exc.printed):
        root.reporter.notice(advice)
    if _BAD_REQUEST.search(errors.plain_text(exc.output or exc.printed)):
        root.reporter.notice(
            "Terraform hides the reason for status 400. Either a state's address is wrong, or the"
            " slices of that state have different values for an output, which kl status names;"
            " then append ?slice= and a slice's name to the address"
        )
    left_out = skip_report.after_failure(root, request, skipped, exc.output) if skipped else []
    for notice in strategy.failure_notices() + left_out:
        root.reporter.notice(notice)


def _report_plan(root: RootModule, request: Request, planned: Planned) -> None:
    output = planned.last.output
    if request.command == "apply" and not planned.objection:
        # With -json, the apply lists the planned changes again.
        output = re.sub(rb'(?m)^\{.*"type":"planned_change".*\n', b"", output)
    root.reporter.output(output)
    for notice in planned.policies.lines() + planned.notices:
        root.reporter.notice(notice)


def _check_policies(root: RootModule, request: Request, last: Round) -> Report:
    if request.is_recursive:
        return Report()
    policies.require_known_names(root, request.ignored_policies)
    show = Workplace(root, last.run, request.flags).show
    is_for_apply = request.command == "apply"
    return policies.check_plan(
        root, last.plan, show, request.ignored_policies, is_for_apply=is_for_apply
    )


def _name_other_states(root: RootModule, request: Request, planned: Planned) -> list[str]:
    """Return the notices on other states, except those that -recursive gives for the whole run."""
    if request.is_recursive and request.is_destroy:
        return []
    readers = reader_notices(root, planned.last.plan, request.states_of_run)
    return readers if request.is_recursive else readers + warnings(planned.links)


def _choose_strategy(
    root: RootModule, variables: Variables, request: Request
) -> tuple[Strategy, int]:
    """Return the strategy, and the version up to which an apply of its plan settles moves."""
    if request.changed:
        changed = ChangedScope(root, variables, request)
        return changed, 0 if request.is_destroy else changed.outline.version_no
    if not request.is_plain:
        return NamedScope.select(root, variables, request), 0
    settles_moves = request.command == "apply" and request.is_complete and not request.is_destroy
    return PlainScope(root, request), root.state.read_version_no() if settles_moves else 0


def _version_before_plan(root: RootModule, request: Request, known_no: int) -> int:
    """Return the version that a clean plan records, or 0 if the plan can be no evidence.

    This also reads the checkout, before the user can edit it during the plan.
    """
    if root.work_tree is None or request.is_destroy:
        return 0
    return known_no or root.state.read_version_no()


def _ask_for_missing(root: RootModule, variables: Variables) -> None:
    """Ask once for the variables that Terraform would prompt for in every round."""
    configuration = root.configuration
    for node in sorted(configuration.root("var")):
        name = node.name
        is_answered = f"TF_VAR_{name}" in root.binary.variables  # for a plan that became stale
        has_value = name in variables.texts or is_answered
        if not has_value and configuration.fact(node, "default") is None:
            is_secret = configuration.fact(node, "sensitive") == "true"
            description = configuration.fact(node, "description") or ""
            value = root.reporter.ask_variable(name, description, is_secret=is_secret)
            if value is None:
                return
            variables.assign(name, value)
            root.binary.variables[f"TF_VAR_{name}"] = value
