"""`kl apply PLANFILE`: check a plan that kl or Terraform has saved, and hand it to apply.py.

The plan must belong to this root module's state. It must also pass the policies, and must not harm
other states (planning/guards/links.py). Both checks run now, because the policies and the other
states may have changed since the plan was saved.

A plan that kl has saved has a manifest (saved_plan.py). A plan of the native lane belongs to a
temporary slice, which must still exist.
"""

from collections.abc import Sequence
from functools import cache
from pathlib import Path

import msgspec

from pyengine.client.applying import failures, guard_notices, saved_plan
from pyengine.client.applying.apply import apply_plan, require_no_errored_state
from pyengine.client.applying.saved_plan import Manifest
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.conflicts.links import Link, Relation, warnings
from pyengine.client.invocation import STOPPED, Failure
from pyengine.client.planning.concurrency.changes import find_undoing_changes
from pyengine.client.planning.guards import links, policies
from pyengine.client.planning.guards.judging import Case, judge
from pyengine.client.planning.guards.verdict import Entrance, Guard
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Run
from pyengine.client.planning.request import Request
from pyengine.client.planning.reverts.last_runs import is_encrypted, read_last_runs
from pyengine.client.planning.reverts.messages import (
    warn_of_refusal,
    warn_of_reverts,
)
from pyengine.client.planning.reverts.search import (
    Revert,
    find_reverts,
    only_for,
    with_superseded,
)
from pyengine.client.planning.reverts.state_moves import (
    StateMove,
    find_reverted_moves,
    warn_of_reverted_moves,
)
from pyengine.client.planning.reverts.ways_out import name_ways_out
from pyengine.client.planning.rounds.one_round import NATIVE
from pyengine.client.planning.rounds.relaying import show_relayed
from pyengine.client.policies.report import Report
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.shown_plan import shown_json
from pyengine.client.terraform.state_changes import changes_state
from pyengine.errors import KilolockError


class SavedPlan(Case):
    """The case of a saved plan. The guards of its scope have judged it before it was saved."""

    entrance = Entrance.SAVED_PLAN

    def __init__(
        self,
        root: RootModule,
        request: Request,
        plan: Plan,
        reverts: Sequence[Revert],
        plan_links: Sequence[Link],
        policy_report: Report,
        reverted_moves: Sequence[StateMove],
    ) -> None:
        self.invocation, self.request, self.root = root.invocation, request, root
        self.plan, self.reverts, self.reverted_moves = plan, reverts, reverted_moves
        self.links, self.policies = plan_links, policy_report


def apply_file(
    root: RootModule,
    name: str,
    manifest: Manifest | None,
    flags: Sequence[str],
    ignored_policies: Sequence[str],
) -> int:
    """Apply the saved plan in the file `name`, and return the exit status.

    `manifest` is None if Terraform has saved the plan.
    """
    with failures.recording(root):
        failure = _judge_and_apply(root, name, manifest, flags, ignored_policies)
    return failures.conclude(root, failure)


def _judge_and_apply(
    root: RootModule,
    name: str,
    manifest: Manifest | None,
    flags: Sequence[str],
    ignored_policies: Sequence[str],
) -> Failure | None:
    """Return None if the guards let the plan pass, and its apply succeeds."""
    path = root.directory / name
    saved_plan.require_own_label(root, name)  # kl names the state and server in the zip comment
    if manifest:
        _require_applicable(root, name, manifest)
    require_no_errored_state(root)
    policies.require_known_names(root, ignored_policies)  # each ignored policy must exist

    show = cache(lambda: show_relayed(root, root.show_command(path, flags), path))
    version_no = root.state.read_version_no()
    plan = read_plan(path, show, tofu=root.binary.is_tofu)
    is_same_commit = manifest and root.work_tree and manifest.commit == root.work_tree.commit
    policy_report = policies.check_plan(
        root,
        plan,
        lambda: shown_json(show()),
        ignored_policies,
        saved=None if is_same_commit else path,
    )
    moves = links.read_moves(root.state)
    plan_links = links.find_links(root, plan, moves)
    if manifest:
        reverts = _recall_reverts(root, plan, manifest)
    else:
        reverts = find_reverts(root, Variables(root.directory, flags), plan)
        for warning in warn_of_refusal(root, plan):
            root.reporter.notice(warning)

    reverted_moves = find_reverted_moves(
        root, plan, None, manifest.reverted_moves if manifest else ()
    )
    revert_warnings = warn_of_reverts(reverts) + warn_of_reverted_moves(reverted_moves)
    for warning in policy_report.lines() + revert_warnings + warnings(plan_links):
        root.reporter.notice(warning)
    # The manifest does not say which flag chose the scope, and here they all have the same guards.
    request = Request("apply", flags, changed=bool(manifest and not manifest.is_plain))
    verdict = judge(
        SavedPlan(root, request, plan, reverts, plan_links, policy_report, reverted_moves)
    )
    guard_notices.report_warnings(root, verdict)
    if refusal := verdict.refusal:
        if manifest and refusal.guard is Guard.REVERT:
            _report_ways_out(root, plan, manifest, reverts)
        guard_notices.report_refusal(root, refusal)
        return Failure(STOPPED, refusal.reason, policies=verdict.blocking_policies)

    manifest = _complete_manifest(root, path, plan, manifest)
    # Only the plan has shown that the relay can serve its provider blocks. `show` configures none.
    root.binary.relayed.clear()
    root.binary.relayed.update(manifest.relayed)
    root.runs.lock_directory()
    run = _start_run(root, name, manifest)
    failure = apply_plan(root, run, path, plan, manifest, flags, verdict)
    guard_notices.warn_of_added_violations(root, policy_report, failure)

    if failure is None:
        # A move by `kl state mv -to-state` is pending until its block has followed the object.
        # `plan_links` includes the moves that this plan undoes.
        not_undone = set(moves) - set(plan_links)
        followed = [move for move in not_undone if _has_block_arrived(move, plan)]
        links.settle_moves(root.state, followed, version_no)
    return failure


def _recall_reverts(root: RootModule, plan: Plan, manifest: Manifest) -> list[Revert]:
    """Return the reverts of the checkout that made a plan. An update has not changed the plan."""
    saved, objects = manifest.reverted_runs, manifest.reverted_objects
    if not saved:
        return []
    work = manifest.source.work if manifest.source else None
    if objects is None or is_encrypted(root):
        changes = find_undoing_changes(root, plan)
    else:  # an updated checkout may judge the outputs differently
        reverted = set(objects)
        changes = [change for change in plan.changes if change.address in reverted]
    runs = read_last_runs(root, changes, work=work)
    reverts = [Revert(run, saved[run.run_id]) for run in runs if run.run_id in saved]
    if objects is None:
        return reverts
    return with_superseded(set(manifest.superseded_objects), only_for(set(objects), reverts))


def _report_ways_out(
    root: RootModule, plan: Plan, manifest: Manifest, reverts: Sequence[Revert]
) -> None:
    tree = root.work_tree
    if tree is None or tree.commit != manifest.commit:
        notices = ["a saved plan keeps the reverts of the checkout that made it; plan again"]
    elif tree.stale_submodules:
        notices = ["a submodule is outdated; run git submodule update --recursive, and plan again"]
    else:
        stopping = [revert for revert in reverts if revert.stops_apply]
        notices = name_ways_out(root, manifest.variable_flags, stopping, plan.changes)
    for notice in notices:
        root.reporter.notice(notice)


def _complete_manifest(
    root: RootModule, path: Path, plan: Plan, saved: Manifest | None
) -> Manifest:
    """Return the saved manifest, or a new one, with the facts that the plan itself shows."""
    manifest = msgspec.structs.replace(
        saved or saved_plan.describe_foreign(root, path),
        changes_state=changes_state(plan),
    )
    if manifest.lane == NATIVE:  # the manifest of an encrypted plan lacks them
        manifest = msgspec.structs.replace(manifest, blocks=saved_plan.changed_blocks(plan))
    if manifest.is_plain:  # Terraform compares the given variables with those in the plan
        manifest = msgspec.structs.replace(manifest, needs_variables=True)
    return manifest


def _start_run(root: RootModule, name: str, manifest: Manifest) -> Run:
    """Start the local run, on the plan's temporary slice if it has one."""
    if manifest.lane != NATIVE:
        return root.runs.new()
    if root.state.call("list_slices", slice=manifest.slice):
        return root.runs.start(manifest.slice)
    raise KilolockError(
        "stopped", f"{name} was applied already, or is over 30 days old; plan again"
    )


def _require_applicable(root: RootModule, name: str, manifest: Manifest) -> None:
    """Raise if a plan is for another backend, or for a lane that this directory cannot use."""
    is_native = manifest.lane == NATIVE
    if is_native and (reason := Planner(root).fallback):
        raise KilolockError("stopped", f"{name} is a scoped plan, but {reason}; plan again")
    is_own_state = manifest.state == root.state.name
    is_own_slice = is_native or manifest.slice == root.state.slice_name
    if not (is_own_state and is_own_slice):
        raise KilolockError(
            "invalid_request",
            f"{name} was planned for another backend; apply it in its own root module",
        )


def _has_block_arrived(move: Link, plan: Plan) -> bool:
    """Return whether a plan proves that an object which was moved here has its block.

    A saved plan may be partial. It can prove that a block is there, but not that a block is gone,
    nor which instance keys a block has.
    """
    has_key = "[" in move.address
    is_planned = node_of(move.address) in plan.evaluated
    return move.relation is Relation.ARRIVED and not has_key and is_planned
