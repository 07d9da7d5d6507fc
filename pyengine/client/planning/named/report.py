"""Report on a finished plan with `-f` or `-target`, for `strategy.NamedScope`.

Notices are printed after Terraform's plan, and list the blocks that it omits. An objection is a
reason not to save or apply the plan. `-verify` compares the plan with a full one.

`last` is always the final run of `terraform plan`. If it has no `cut`, Terraform planned the real
directory with -target: a fallback plan, which may also change dependencies of the scope.

A dependent *breaks* if an apply without it can leave it broken, or lose a trigger of its
replacement. `of_files` says that the user gave -f.
"""

from collections.abc import Iterator
from typing import Final, Protocol

from pyengine.client.configuration.cutting.cut import Scope
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import (
    Node,
    enclosing,
    is_root_output,
    parent,
    show,
)
from pyengine.client.planning.guards.verdict import Guard, Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.messages import advise_update
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.planning.scoping.dependents import Impact
from pyengine.client.planning.scoping.hints import as_targets, names
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.client.planning.scoping.verification import compare, report_differences
from pyengine.client.terraform.plan import PlannedChange
from pyengine.text.wording import count, listed

_MOST_GROUPS: Final = 40


class NamedResult(Protocol):
    """The results of the strategy `NamedScope` after its last round."""

    root: RootModule
    scope: Scope
    orphans: Orphans
    # The flags for Terraform.
    flags: list[str]
    # The dependencies whose pending changes the plan leaves out.
    pinned: set[Node]
    # The blocks outside the scope that the plan affects.
    dependents: dict[Node, Impact]
    # The changes that a fallback plan has outside the scope.
    outside: list[PlannedChange]

    def needs_change(self, nodes: set[Node]) -> str:
        """Return a message with the targets that the user must add for these nodes."""
        ...


def notices(named: NamedResult, last: Round, *, of_files: bool) -> Iterator[str]:
    """Yield the summary, the dependents and, for files, the resources without a block."""
    root, scope = named.root, named.scope
    planned = sum(node.is_object for node in scope.nodes) + len(scope.removed)
    total = len(root.configuration.objects) + len(scope.removed)
    kind = "scoped plan" if last.cut else "with -target"
    summary = f"{root.binary.name} planned {planned} of {total} blocks ({kind})"
    if last.cut and (pinned := named.pinned & last.cut.keep):
        summary += f"; not changed, although a change is pending: {names(pinned)}"
    if last.cut and last.cut.skipped_outputs:
        summary += f"; computed after the apply: output {listed(last.cut.skipped_outputs)}"
    yield summary
    # A partial scope names single instances, so it needs -target even with a cut.
    if not last.cut or scope.partial:
        unseen = [node for node in scope.nodes - last.plan.evaluated if _is_skipped_by_target(node)]
        if unseen:
            yield f"-target may leave out: {names(unseen)}"
    yield from _list_dependents(named, last)
    yield from _list_orphans(named, last, of_files=of_files)


def _is_skipped_by_target(node: Node) -> bool:
    return node.kind == "check" or is_root_output(node)


def find_objection(named: NamedResult, last: Round, *, allow_incomplete: bool) -> Objection | None:
    """Return why a plan must be neither saved nor applied."""
    if named.outside:
        outside = {change.node for change in named.outside}
        return Objection(Guard.OUTSIDE_SCOPE, named.needs_change(outside))
    if not allow_incomplete and (reason := _name_broken_dependents(named, last)):
        return Objection(Guard.INCOMPLETE, reason)
    return None


def _name_broken_dependents(named: NamedResult, last: Round) -> str | None:
    if broken := [node for node, impact in named.dependents.items() if impact.breaks]:
        return (
            f"this plan would leave dependents behind: {names(broken)}; add -with-dependents to"
            " plan them, or -allow-incomplete to go on without them"
        )
    destroyed = {change.node for change in last.plan.managed if change.destroys}
    if stranded := named.orphans.users_of(destroyed) - named.scope.removed:
        advice = advise_update(named.root, named.flags, blocks=stranded) or (
            "update the checkout, destroy them with -target, or add -allow-incomplete"
        )
        return (
            f"this plan destroys a dependency of {names(stranded)} (in the state, but not in this"
            f" configuration); {advice}"
        )
    unreadable = named.root.configuration.unreadable
    if unreadable and any(change.actions != ("create",) for change in last.plan.managed):
        return (
            f"this plan changes existing objects, whose dependents are unknown because"
            f" {unreadable[0]} cannot be read; add -allow-incomplete to go on"
        )
    return None


def verify(named: NamedResult, last: Round) -> bool:
    """List the changes outside the scope. Return whether the plans agree inside the scope."""
    root = named.root
    _, differences = compare(root, last, named.flags)
    outside = {
        difference.change.node
        for difference in differences
        if difference.change.is_managed and not named.scope.has(difference.change.address)
    }
    # A deleted block defers the data sources that wait for its module.
    modules = {node.module for node in outside & named.orphans.all if node.module}
    outside.update(node for module in modules for node in map(parent, enclosing(module)))

    def is_wrong(change: PlannedChange) -> bool:
        """Return whether a difference is in the scope, and no change outside explains it."""
        if is_root_output(change.node):
            is_planned = change.node in last.plan.evaluated
        else:
            is_planned = named.scope.has(change.address)
        if not is_planned:
            return False
        # With `order`, this includes the blocks that only run first, and supply no value.
        needs = root.configuration.closure([change.node], order=True)
        own_calls = map(parent, enclosing(change.node.module))
        return outside.isdisjoint(needs - {change.node, *own_calls})

    mismatches = []
    omitted = []
    for difference in differences:
        if is_wrong(difference.change):
            mismatches.append(difference)
        else:
            omitted.append(difference)

    report_differences(root, "left out", omitted)
    report_differences(root, "MISMATCH", mismatches)
    verdict = "disagree" if mismatches else "agree"
    left_out = count(len(omitted), "change")
    root.reporter.notice(f"verify: the plans {verdict} inside the scope; it leaves out {left_out}")
    return not mismatches


def _list_dependents(named: NamedResult, last: Round) -> Iterator[str]:
    """Yield the unplanned dependents by file and reason. Those that may break come first."""
    configuration = named.root.configuration
    if configuration.unreadable:
        yield f"dependents are unknown: cannot read {listed(configuration.unreadable)}"
    later = set(map(Node.root_output, last.cut.skipped_outputs if last.cut else ()))
    groups: dict[tuple[bool, str, str], list[Node]] = {}
    for node, impact in named.dependents.items():
        if node not in later:
            key = (not impact.breaks, _file_of(configuration, node), impact.reason)
            groups.setdefault(key, []).append(node)
    if not groups:
        return
    total = count(sum(map(len, groups.values())), "dependent")
    yield (
        f"not planned: {total} outside the scope, and whatever their changes affect;"
        " -with-dependents plans them"
    )
    ordered = sorted(groups.items())
    for (_, file, reason), nodes in ordered[:_MOST_GROUPS]:
        yield f"  {file}: {names(nodes)} ({reason})"
    if rest := sorted({file for (_, file, _), _ in ordered[_MOST_GROUPS:]}):
        yield f"  and more in {listed(rest)}"


def _file_of(configuration: Configuration, node: Node) -> str:
    """Return the file of the root module that declares a block, or calls its module."""
    key = next(map(parent, enclosing(node.module)), node).key
    return configuration.module("").files_of(key)[0].name


def _list_orphans(named: NamedResult, last: Round, *, of_files: bool) -> Iterator[str]:
    """Yield notices about the resources and outputs without a block that the plan leaves alone."""
    unplanned = named.orphans.deleted - named.scope.removed
    announced = set(filter(named.orphans.is_announced, unplanned))
    created = {
        change.node.type: change.node
        for change in last.plan.managed
        if change.actions == ("create",)
    }
    renamed = {
        node for node in unplanned - announced if node.kind == "resource" and node.type in created
    }
    for node in sorted(renamed)[:_MOST_GROUPS]:
        new = created[node.type]
        yield (
            f"left alone: {show(node)} has no block, and this plan creates {show(new)}. If that is"
            " a rename, add a moved block before you apply: destroying the old address later could"
            " delete the object that the new one manages"
        )
    if of_files and announced:
        yield f"not planned: removed blocks in other files; add {as_targets(announced)}"
    if of_files and (rest := unplanned - announced - renamed):
        update = advise_update(named.root, named.flags, blocks=rest)
        advice = update or "to destroy one, name it with -target"
        yield (
            f"left alone: {count(len(rest), 'resource')} in the state without a block (deleted"
            f" here, or added by a colleague): {names(rest)}; {advice}"
        )
    if of_files and named.orphans.outputs:
        yield f"left alone until a full or -changed apply: {names(named.orphans.outputs)}"
