"""`kl plan` for one root module: plan a request, judge the plan, and write its files."""

from pathlib import Path

from pyengine.client.applying import saved_plan
from pyengine.client.applying.variable_files import with_lasting_files
from pyengine.client.notices import as_warning
from pyengine.client.planning.concurrency.retags import has_only_unbound_retags
from pyengine.client.planning.entry import NewPlan, Planned, plan_request
from pyengine.client.planning.guards.judging import judge
from pyengine.client.planning.guards.verdict import RULES, STOPS, Entrance, Objection, Verdict
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reporting.change_records import addresses_in, records_of, totals
from pyengine.client.planning.reporting.summary import as_markdown, code, section_of
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import CHANGES, PlanFailedError, Workplace
from pyengine.client.planning.values.masking import PlanValues, read_values
from pyengine.client.terraform.masking import mask_keys
from pyengine.errors import EXIT_FAILED, KilolockError


def plan_and_save(
    root: RootModule,
    request: Request,
    out: str | None = None,
    summary: str | None = None,
    *,
    verify: bool = False,
) -> int:
    """Plan one root module, and write the files of -summary and -out.

    Return the exit status as with -detailed-exitcode. The planner may run Terraform in several
    rounds, of which `planned.last` is the result.
    """
    request = request.for_one_root("plan", will_apply=bool(out))
    if request.is_plain:
        request = with_lasting_files(root, request)

    planner = Planner(root, is_plain=request.is_plain)
    planned = None
    try:
        planned = plan_request(planner, request)
        verdict = judge(NewPlan(root, request, planned))
        if summary:
            text = _summary_of(root, request, planned, verdict)
            Path(summary).write_text(text, encoding="utf-8")
        if verify and not planned.strategy.verify(planned.last):
            _remove_earlier_plan(out)
            return EXIT_FAILED
    except PlanFailedError as exc:
        # `plan_request` reports its own errors, so only those of -verify remain.
        root.reporter.output(exc.output if planned else b"")
        _remove_earlier_plan(out)
        return EXIT_FAILED

    if refusal := verdict.refusal:
        _remove_earlier_plan(out)
        if refusal == planned.objection:
            raise KilolockError("stopped", refusal.reason)
        root.reporter.notice(refusal.reason)
        return EXIT_FAILED
    for warning in verdict.unreported_warnings:
        root.reporter.notice(_predict(warning))
    if out:
        _save(root, planned, planner.fallback, request, out)
    return CHANGES if _has_work(root, request, planned) else 0


def _has_work(root: RootModule, request: Request, planned: Planned) -> bool:
    if planned.has_pending_outputs:
        return True
    if request.skip_reverts and has_only_unbound_retags(root, planned.last.plan):
        return False
    return planned.last.has_changes


def _predict(warning: Objection) -> str:
    """Return the notice for a warning, which says whether the apply would get past it."""
    if RULES[warning.guard].effect_at(Entrance.UNATTENDED) is STOPS:
        return f"kl apply would stop: {warning.reason}"
    return as_warning(warning.reason)


def _remove_earlier_plan(out: str | None) -> None:
    """If this plan is not saved, an earlier one in its file must not pass for it."""
    if out and Path(out).is_file():
        Path(out).unlink()


def _summary_of(root: RootModule, request: Request, planned: Planned, verdict: Verdict) -> str:
    changes = records_of(planned.last.plan)
    # The summary has the objection of the strategy also if a guard has stopped the plan.
    objections = dict.fromkeys(filter(None, [planned.objection, *verdict.unreported_warnings]))
    notices = [as_warning(objection.reason) for objection in objections]
    values = PlanValues()
    if request.with_values:
        show = Workplace(root, planned.last.run, request.flags).show
        values = read_values(root, planned.last.plan, show, flags=request.flags)
    notices += planned.notices + planned.policies.notices() + values.notices
    masked = mask_keys(addresses_in(changes), values.secrets)
    section = section_of("", notices, changes, values.changes, masked)
    return as_markdown(
        planned.policies.title(f"Plan for {code(root.state.name)}"),
        totals(changes).capitalize(),
        [section],
        callouts=planned.policies.callouts(),
    )


def _save(
    root: RootModule, planned: Planned, fallback: str | None, request: Request, out: str
) -> None:
    """Save a plan. `fallback` says why, if kl could not plan a reduced copy of the directory."""
    last = planned.last
    manifest = saved_plan.describe(root, planned, fallback, is_plain=request.is_plain)
    saved_plan.save(root, last, manifest, request.flags, Path(out))
    # A plan of such a copy is bound to a temporary slice of the state, which its apply needs.
    root.runs.end(last.run, keep_slice=True)
    ignored = (f"-ignore-policy={name}" for name in request.ignored_policies)
    apply = root.command("apply", *ignored, f"./{out}" if out.startswith("-") else out)
    root.reporter.notice(f"saved the plan; to apply it, run: {apply}")
