"""Report on a finished plan with `-changed`. `strategy.ChangedScope` delegates to this module.

Notices are the lines that kl prints after Terraform's plan. `-verify` compares the plan with a full
one, to detect a block that was wrongly skipped because of its receipt.

`last` is always the final round. Without a cut, all blocks were planned in the real directory.
-explain prints its lane as native-slice or full-trunk-fallback.
"""

from collections.abc import Iterator
from typing import Protocol

from pyengine.client.configuration.syntax.addresses import Node, addresses, is_root_output, show
from pyengine.client.notices import RoutineNotice
from pyengine.client.planning.caching.entries.probe import Entries
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.changed.current_scope import CurrentScope
from pyengine.client.planning.concurrency.locking import Reservation
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import NOT_REFRESHED, Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.hints import names
from pyengine.client.planning.scoping.verification import compare, report_differences
from pyengine.client.terraform.releases import has_known_plan_file
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


class ChangedResult(Protocol):
    """The results of the strategy `ChangedScope` after its last round."""

    root: RootModule
    scope: CurrentScope
    # The flags for Terraform.
    flags: list[str]
    # Whether Terraform reads the planned objects from their providers.
    refreshes: bool
    entries: Entries | None
    # What the apply would lock.
    reservation: Reservation | None

    def record(self, last: Round) -> None:
        """Store receipts for the blocks that a plan has found unchanged."""
        ...


def notices(changed: ChangedResult, last: Round, request: Request) -> Iterator[str]:
    """Yield the summary and the warnings, and with -explain the lane and each block's reason."""
    root, deleted, explain = changed.root, changed.scope.orphans.deleted, request.explain
    objects = root.configuration.objects
    planned = sum(node.is_object for node in last.cut.keep) if last.cut else len(objects)
    if explain and last.cut:
        choice = changed.scope.probing.choice
        yield from map(RoutineNotice, _explain(changed, last.cut.keep))
        yield from map(RoutineNotice, changed.entries.explain(last.cut) if changed.entries else ())
        yield from map(RoutineNotice, choice.explain() if choice else ())
        whole = changed.reservation.reasons if changed.reservation else {}
        for node, why in sorted(whole.items()):
            yield RoutineNotice(f"  {show(node)}: an apply locks all instances, because {why}")
    if explain and not has_known_plan_file(root.binary.release):
        yield RoutineNotice(
            f"{root.binary.release} is an untested release, so kl reads each plan through"
            " show -json, which is slower and may plan more"
        )
    share = f"{planned + len(deleted)} of {len(objects) + len(deleted)} blocks"
    kind = "scoped plan" if last.cut else "unscoped plan"
    yield RoutineNotice(f"{root.binary.name} planned {share} ({last.lane if explain else kind})")

    if request.omits_refresh and not request.is_recursive:  # -recursive says it once for all roots
        yield RoutineNotice(NOT_REFRESHED)
    if last.cut and (checks := root.configuration.nodes("check")):
        yield f"check blocks were not evaluated: {names(checks)}"
    if left_out := name_left_out(changed, last):
        yield left_out
    if last.place and last.place.notice:
        yield last.place.notice
    if not changed.scope.outline.may_write:
        yield RoutineNotice(
            "this token cannot write, so the plan took no lock and cached no results"
        )
    # A plan that refreshes has looked for these objects itself.
    if not changed.refreshes and (gone := changed.scope.outline.deleted):
        accept = root.command("refresh", "-accept-deletions")
        yield (
            f"a refresh did not find {listed(gone)}, but could not confirm the deletion; this plan"
            f" assumes that they exist. If they are gone, run: {accept}"
        )


def name_left_out(changed: ChangedResult, last: Round) -> str | None:
    """Name the blocks that were not planned, because another run has locked them."""
    omitted = changed.scope.omitted(last)
    if not omitted:
        return None
    return (
        f"another run is changing {names(omitted)}, which this plan leaves out; if that run was"
        f" killed, release its lock and plan again (see {changed.root.command('status')})"
    )


def _explain(changed: ChangedResult, kept: set[Node]) -> Iterator[str]:
    """Yield why each block was planned. Routine reasons come last, grouped by module."""
    causes = dict(changed.scope.causes) | dict.fromkeys(
        changed.scope.orphans.deleted, PlanCause(Reason.DELETED)
    )
    routine: dict[tuple[str, str], list[str]] = {}
    for node in sorted(kept | changed.scope.orphans.deleted):
        if node.is_object or is_root_output(node):
            cause = causes.get(node, PlanCause(Reason.NEEDED))
            if cause.reason.is_routine:
                routine.setdefault((str(cause), node.module), []).append(node.key)
            else:
                yield f"  {show(node)}: {cause}"
    for node in sorted(changed.scope.unexamined.keys() - kept):
        reason = f"planned without a refresh, because {changed.scope.unexamined[node]}"
        routine.setdefault((reason, node.module), []).append(node.key)
    for (reason, module), keys in sorted(routine.items()):
        prefix = f"in {show(Node(module))}, " if module else ""
        yield f"  {prefix}{', '.join(keys)}: {reason}"


def verify(changed: ChangedResult, last: Round) -> bool:
    """Compare with the full plan, and drop contradicted receipts. Return whether they agree."""
    root = changed.root
    full, differences = compare(root, last, changed.flags) if last.cut else (last, [])
    if differences and changed.scope.read_outline().version_no != changed.scope.outline.version_no:
        raise KilolockError("changed_meanwhile", "the state changed between the two plans; retry")
    if full is not last:
        changed.record(full)
    if not differences:
        root.reporter.notice("verify: the plan equals the unscoped plan")
        return True

    report_differences(root, "MISMATCH", differences)
    if changed.scope.outline.may_write:
        contradicted = {difference.change.node for difference in differences}
        root.state.call("drop_receipts", addresses=addresses(contradicted))
    outcome = (
        "were dropped" if changed.scope.outline.may_write else "stay, since this token cannot write"
    )
    root.reporter.notice(
        f"verify: the plans disagree; the wrong cached results {outcome}. If a resource type reads"
        " the clock or local files, add it to always_plan in .kl.toml"
    )
    if changed.refreshes:
        root.reporter.notice(
            "verify: the unscoped plan also shows drift that kl refresh has not stored yet"
        )
    return False
