"""From what the user asked for to a finished plan: choose the strategy, plan, and report."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from cli.configuration.addresses import Target
from cli.configuration.variables import Variables
from cli.planning.hints import print_notice, print_output
from cli.planning.named import report
from cli.planning.named.selection import Selection
from cli.planning.named.strategy import NamedScope
from cli.planning.orphans import Orphans
from cli.planning.planner import Planner, Strategy
from cli.planning.root_module import RootModule
from cli.planning.rounds import PlanFailedError, Round
from cli.planning.verification import verify_named
from cli.terraform import flags as terraform_flags

# Asks for the value of a variable: name, description, whether it is secret. None: no answer.
Prompt = Callable[[str, str, bool], str | None]


@dataclass(frozen=True)
class Request:
    """The options of `kl plan` and `kl apply`. flags: what Terraform gets, as -name=value."""

    command: str
    files: Sequence[str]
    targets: Sequence[Target]
    flags: Sequence[str]
    changed: bool = False
    explain: bool = False
    with_dependents: bool = False
    allow_incomplete: bool = False
    allow_removed: bool = False
    will_apply: bool = False


@dataclass(frozen=True)
class Planned:
    """A plan that was shown. objection: why it must not be saved or applied as it is."""

    last: Round
    notices: list[str]
    objection: str | None
    verify: Callable[[], bool]


def plan_request(root: RootModule, planner: Planner, request: Request, prompt: Prompt) -> Planned:
    """Plan, and print the result. Raises PlanFailedError after printing Terraform's errors."""
    variables = Variables(root.directory, request.flags)
    if terraform_flags.allows_input(request.flags) and not variables.unreadable:
        _ask_for_missing(root, variables, prompt)
    if request.changed:
        from cli.planning.changed import report as changed_report
        from cli.planning.changed.strategy import ChangedScope

        changed = ChangedScope(root, variables, request.flags, will_apply=request.will_apply)
        last = _plan(root, planner, changed)
        objection = None if request.allow_removed else changed_report.find_objection(changed, last)
        notices = list(changed_report.notices(changed, last, explain=request.explain))
        verify = partial(changed_report.verify, changed, last)
        return _shown(request, Planned(last, notices, objection, verify))

    orphans = Orphans(root)
    selection = Selection(root, variables, orphans)
    scope = selection.select(request.files, request.targets)
    named = NamedScope(
        root,
        orphans,
        scope,
        request.flags,
        selection.inputs,
        with_dependents=request.with_dependents,
    )
    try:
        last = _plan(root, planner, named)
    except PlanFailedError:
        if named.held:
            print_notice(f"the plan fails with dependencies held; {named.needs_change(named.held)}")
        raise
    objection = report.find_objection(named, last, allow_incomplete=request.allow_incomplete)
    notices = list(report.notices(named, last, of_files=bool(request.files)))
    return _shown(request, Planned(last, notices, objection, partial(verify_named, named, last)))


def _plan(root: RootModule, planner: Planner, strategy: Strategy) -> Round:
    try:
        last = planner.plan(strategy)
    except PlanFailedError as exc:
        print_output(exc.output)
        root.print_locks()
        raise
    return last


def _shown(request: Request, planned: Planned) -> Planned:
    output = planned.last.output
    if request.command == "apply" and not planned.objection:  # with -json, the apply lists them
        output = re.sub(rb'(?m)^\{.*"type":"planned_change".*\n', b"", output)
    print_output(output)
    for notice in planned.notices:
        print_notice(notice)
    return planned


def _ask_for_missing(root: RootModule, variables: Variables, prompt: Prompt) -> None:
    """Ask once for what Terraform would ask in every round."""
    configuration = root.configuration
    for node in sorted(configuration.root("var")):
        name = node.name
        if name not in variables.texts and configuration.fact(node, "default") is None:
            is_secret = configuration.fact(node, "sensitive") == "true"
            value = prompt(name, configuration.fact(node, "description") or "", is_secret)
            if value is None:
                return
            variables.assign(name, value)
            root.binary.variables[f"TF_VAR_{name}"] = value
