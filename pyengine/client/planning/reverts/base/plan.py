"""Plan some blocks of the base in one run of Terraform, without a refresh or a lock."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from pyengine.client.configuration.cutting.cut import Scope, cut
from pyengine.client.configuration.cutting.side_effects import runs_code, writes_files
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.entries.probe import Entries, is_huge
from pyengine.client.planning.caching.receipts import Receipts, find_full_plan_reason
from pyengine.client.planning.keys.table import Table
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.base.copy import BaseCopy, copy_base
from pyengine.client.planning.round_options import RoundOptions
from pyengine.client.planning.rounds.one_round import PlanFailedError, plan_cut
from pyengine.client.terraform.plan import PlannedChange
from pyengine.errors import KilolockError


@dataclass
class BaseBlock:
    """What the base has for a block or a root output."""

    # Why it could not be planned.
    obstacle: str | None = None
    # The base does not declare it, and so would destroy all its objects.
    is_absent: bool = False
    # The branch has deleted it, or a module call around it.
    is_deleted: bool = False
    # The branch has another text for it.
    is_edited: bool = False
    # The changes of the base's plan, by their old and their new address.
    changes: dict[str, PlannedChange] = field(default_factory=dict)


def plan_base(
    root: RootModule,
    variables: Variables,
    flags: Sequence[str],
    commit: str,
    nodes: Collection[Node],
) -> dict[Node, BaseBlock]:
    """Return what a commit plans for some blocks. A failure becomes their obstacle."""
    blocks = {node: BaseBlock() for node in nodes}
    try:
        with copy_base(root, variables, flags, commit) as base:
            blocks = {node: _examine(root.configuration, base, node) for node in nodes}
            wanted = [
                node for node in nodes if not (blocks[node].obstacle or blocks[node].is_absent)
            ]
            if wanted:
                root.reporter.notice(
                    f"planning the base {commit[:12]} too, to separate your edits from the applied"
                    " changes of other branches"
                )
                changes = _plan(base, wanted, root.state.block_sizes)
                for node in wanted:
                    blocks[node].changes = changes
    except (FallbackError, KilolockError, OSError, PlanFailedError) as exc:
        # Terraform's errors may quote secrets, and a summary has this reason.
        reason = "its plan fails" if isinstance(exc, PlanFailedError) else str(exc)
        for block in blocks.values():
            if not (block.obstacle or block.is_absent):
                block.obstacle = reason
    if root.binary.interrupts:
        raise KeyboardInterrupt
    return blocks


def _examine(own: Configuration, base: BaseCopy, node: Node) -> BaseBlock:
    """Return what the base's text alone says about a block."""
    configuration = base.root.configuration
    calls = [call for call in map(parent, enclosing(node.module)) if call in configuration]
    present = _present_blocks(base, [node])
    needs = configuration.closure(present, order=True)
    obstacle = _find_obstacle(base, needs.union(calls))
    return BaseBlock(
        obstacle,
        is_absent=not (present or obstacle),
        is_deleted=any(each in configuration and each not in own for each in (*calls, node)),
        is_edited=_digests(configuration, node) != _digests(own, node),
    )


def _digests(configuration: Configuration, node: Node) -> list[bytes]:
    return [item.digest for item in configuration.items(node)] if node in configuration else []


def _present_blocks(base: BaseCopy, nodes: Collection[Node]) -> frozenset[Node]:
    """Return the base's blocks for some stored addresses, also after its `moved` blocks."""
    connected = base.root.statements.connected(nodes)
    return frozenset(node for node in connected if node in base.root.configuration)


def _find_obstacle(base: BaseCopy, items: Collection[Node]) -> str | None:
    for node in sorted(items):
        # The base's archive would replace the one that the checkout is about to deploy.
        if runs_code(node) or writes_files(node):
            return f"its plan would run {show(node)}"
        if node.kind == "module" and node.called_module in base.missing_modules:
            return f"its version of {show(node)} is not installed"
    return None


def _plan(
    base: BaseCopy, nodes: Collection[Node], sizes: Mapping[str, int]
) -> dict[str, PlannedChange]:
    root = base.root
    chosen = cut(root.configuration, root.statements, Scope(_present_blocks(base, nodes)))
    if obstacle := _find_obstacle(base, chosen.keep):
        raise FallbackError(obstacle)
    options = RoundOptions(takes_lock=False, is_probe=True, allows_destroy=True)
    plan = partial(plan_cut, root, chosen, set(), [*base.flags, "-lock=false"], None)
    entries = _find_entries(base) if is_huge(chosen.keep, sizes) else None
    last = entries.probe(chosen, options, plan) if entries else plan(options)
    return {
        address: change
        for change in last.plan.changes
        for address in (change.address, change.stored_address)
        if not change.deposed
    }


def _find_entries(base: BaseCopy) -> Entries | None:
    """Return the receipts of the base's entries, if its inputs can be hashed."""
    root = base.root
    variables = Variables(root.directory, base.flags)
    if base.missing_modules or find_full_plan_reason(root.configuration, variables, root.binary):
        return None
    return Entries(root, Receipts(root, variables), Table(root, base.flags))
