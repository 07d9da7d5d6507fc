"""Record on the server which outputs of other states a root module reads.

The server derives the dependencies between states from these records. The state alone is not
enough: a scoped apply stores no data source that it only reads, and no state says which outputs are
used. So for each `terraform_remote_state` block, kl takes the states from Terraform's plan, and the
output names from the configuration.

An empty plan records them at once, since no apply may follow. Any other plan leaves that to its
apply. The inventory (module and provider versions) follows the same rule, so `conclude` handles
both. Failing to record them never fails a plan or an apply.

A saved plan carries the reads in its manifest. Its apply records none if Terraform has saved the
plan, or if OpenTofu has encrypted it.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import msgspec
from msgspec import Struct

from pyengine.client.configuration.graph.remote_states import outputs_read, remote_states
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.planning.records import inventory
from pyengine.client.planning.records.inventory import Inventory
from pyengine.client.planning.records.planned_reads import states_read
from pyengine.client.planning.request import Request
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.terraform.prior_state import PriorState


class BlockRead(Struct, frozen=True):
    """The states and outputs that one `terraform_remote_state` block reads."""

    # The block's address.
    block: str
    # The names of the outputs that the configuration uses, or None if it may use any.
    outputs: list[str] | None
    # The name of the state for each instance's address. None keeps the recorded ones.
    instances: dict[str, str] | None


class Reads(Struct, frozen=True):
    """The remote state blocks of a root module, or of the planned part of it."""

    blocks: list[BlockRead]
    # Whether the root module reads nothing else, so that other recorded reads can be dropped.
    complete: bool


@dataclass(frozen=True)
class FinalRound(Round):
    """The round that the user has seen, with the reads and the inventory that its apply records."""

    reads: Reads | None = None
    inventory: Inventory | None = None


def conclude(root: RootModule, request: Request, last: Round) -> FinalRound:
    """Record the reads and the inventory of an empty plan, or keep them for the apply."""
    reads, installed = None, None
    if request.will_apply or not last.has_changes:
        with _never_failing(root):
            reads = _reads_of(root, request, last)
        installed = _inventory_of(root, request, last)
    if not last.has_changes:
        record(root, reads)
        inventory.record(root, installed)
    return FinalRound(**vars(last), reads=reads, inventory=installed)


def _inventory_of(root: RootModule, request: Request, last: Round) -> Inventory | None:
    """Return the inventory for the modules that a plan covers, or None to keep the stored one."""
    if request.is_destroy:
        return None
    if request.is_complete:
        return inventory.take(root)
    if request.is_plain:  # Terraform's flags have narrowed it, perhaps to the refresh
        return None
    return inventory.take(root, last.cut.writes if last.cut else last.plan.evaluated)


def _reads_of(root: RootModule, request: Request, last: Round) -> Reads | None:
    """Return the reads that a plan proves, or None if it has nothing to record."""
    nodes = remote_states(root.configuration)
    is_complete = request.is_complete
    if request.is_plain and not is_complete:
        # Terraform's own flags have narrowed the plan, so kl cannot tell which blocks it has read.
        return _describe(root, nodes, last.plan.state, set(), complete=False) if nodes else None
    if request.is_destroy:  # its apply leaves no instance of a data source
        empty_state = PriorState({}, {}, has_types=True)
        return _describe(root, nodes, empty_state, set(nodes), complete=True)

    if last.cut:
        evaluated = last.cut.keep
    elif is_complete or not nodes:
        evaluated = set(nodes)
    else:  # the plan also has stored data sources that -target has left alone
        targets = [
            node for node in last.plan.evaluated if node in root.configuration and node.is_object
        ]
        evaluated = root.configuration.closure(targets, guesses=False)
    # A data source with a planned change is read only during the apply.
    just_read = evaluated - {change.node for change in last.plan.changes}

    blocks = [node for node in nodes if is_complete or node in evaluated]
    # With -target, an empty list would not prove that the scope reads none of the blocks.
    is_conclusive = is_complete or bool(nodes and last.cut)
    if not blocks and not is_conclusive:
        return None
    return _describe(root, blocks, last.plan.state, just_read, complete=is_complete)


@contextmanager
def _never_failing(root: RootModule) -> Iterator[None]:
    try:
        yield
    except Exception as exc:  # noqa: BLE001 - the exit status belongs to the plan or the apply
        root.reporter.notice(f"cannot tell which outputs this root module reads or changes: {exc}")


def record(root: RootModule, reads: Reads | None, *, is_applied: bool = True) -> None:
    """Store reads, if the token may write. Until they are applied, the old ones count as well."""
    if reads is None:
        return
    # An empty list is worth sending in two cases. Before a scoped apply, it says that the scope
    # uses no output. After a complete apply, it says that the root module reads nothing.
    is_before_scoped_apply = not reads.complete and not is_applied
    is_after_complete_apply = reads.complete and is_applied
    if not (reads.blocks or is_before_scoped_apply or is_after_complete_apply):
        return
    with bookkeeping(root.reporter, "record which outputs this root module reads"):
        root.state.call(
            "record_state_reads",
            reads=msgspec.to_builtins(reads.blocks),
            complete=is_after_complete_apply,
            slice=root.state.slice_name,
        )


def _describe(
    root: RootModule,
    nodes: Iterable[Node],
    state: PriorState,
    just_read: set[Node],
    *,
    complete: bool,
) -> Reads:
    """Describe remote state blocks. `state` has current instances only for those in `just_read`."""
    blocks = []
    for node in nodes:
        outputs = outputs_read(root.dependents, node)
        instances = dict(states_read(state, node)) if node in just_read else None
        blocks.append(
            BlockRead(show(node), None if outputs is None else sorted(outputs), instances)
        )
    return Reads(blocks, complete and not root.configuration.unreadable)
