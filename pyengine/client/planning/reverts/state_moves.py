"""Notice that a plan would undo a `state mv`: it creates the old address, and drops the new one.

Such a move has no commit, so neither git nor a plan of the base can clear this revert, and
-skip-reverts does not leave it out. sql/functions/plans/moved_away.sql finds the moves.
"""

import shlex
from collections.abc import Collection, Mapping, Sequence

import msgspec

from pyengine.client.actors import actor_of
from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.notices import as_warning
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS
from pyengine.client.planning.reverts.last_runs import is_encrypted
from pyengine.client.planning.rounds.one_round import PlanFailedError, plan_directory
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


class StateMove(msgspec.Struct, frozen=True):
    """A row of kl.moved_away."""

    address: str
    new_address: str
    actor: str
    version_no: int
    only_warns: bool


def find_reverted_moves(
    root: RootModule, plan: Plan, flags: Sequence[str] | None, dropped: Collection[str] = ()
) -> list[StateMove]:
    """Return the moves that a plan undoes. Its checkout is known to lack those in `dropped`.

    `flags` are those of the plan. They are None for a saved plan, whose variables are not at hand,
    and whose `dropped` already has the moves that Terraform was asked about.
    """
    created = [
        change.address
        for change in plan.managed
        if change.actions == ("create",) or change.is_import
    ]
    if not created or is_encrypted(root):
        return []

    lost, planned = set(dropped), set(plan.instances)
    for change in plan.managed:
        planned.add(change.stored_address)
        if change.destroys or change.actions == ("forget",):
            lost.add(change.stored_address)
    moves = _read_moves(root, created)
    outside = {move.new_address for move in moves} - planned - lost
    declared = {address for address in outside if node_of(address) in root.configuration}
    if declared and flags is not None:
        declared = _find_kept(root, flags, declared)
    lost |= outside - declared
    return [move for move in moves if move.new_address in lost]


def warn_of_reverted_moves(
    moves: Sequence[StateMove], masked_addresses: Mapping[str, str] | None = None
) -> list[str]:
    """Return a warning for each actor. `masked_addresses` hides the secret keys of some objects."""
    masked = masked_addresses or {}
    by_actor: dict[str, list[str]] = {}
    for move in moves:
        old, new = (masked.get(each, each) for each in (move.address, move.new_address))
        by_actor.setdefault(move.actor, []).append(f"{old} to {new} (v{move.version_no})")
    return [
        as_warning(
            f"{actor} moved {listed(pairs)} in the state; this plan creates the old address again,"
            " and does not keep the new one"
        )
        for actor, pairs in by_actor.items()
    ]


def name_stopping_moves(root: RootModule, moves: Sequence[StateMove]) -> str | None:
    """Return the guard's objection. The warnings have named the objects."""
    stopping = [move for move in moves if not move.only_warns]
    if not stopping:
        return None
    actors = listed(sorted({move.actor for move in stopping}))
    pairs = [address for move in stopping for address in (move.new_address, move.address)]
    move_back = shlex.join(["kl", "state", "mv", "-state", root.state.name, *pairs])
    return (
        f"this plan would undo a state mv by {actors}; get the commit that has the new addresses,"
        " or plan only other blocks with -f or -target. To create the objects again deliberately,"
        f" use {ALLOW_REVERTS}. If the move is abandoned, run: {move_back}"
    )


def _read_moves(root: RootModule, addresses: Sequence[str]) -> list[StateMove]:
    try:
        rows = root.state.call(
            "moved_away",
            addresses=addresses,
            actor=actor_of(root.settings),
            slice=root.state.slice_name,
        )
    except KilolockError as exc:
        if exc.code != "state_not_found":
            raise
        return []
    return msgspec.convert(rows, list[StateMove])


def _find_kept(root: RootModule, flags: Sequence[str], addresses: set[str]) -> set[str]:
    """Return the stored instances that the configuration has. Only Terraform knows their keys."""
    root.reporter.notice("planning again, to check the new addresses of a state mv")
    targets = [f"-target={address}" for address in sorted(addresses)]
    try:
        plan = _probe(root, flags, targets)
    except PlanFailedError as exc:
        for line in filter(None, exc.output.decode(errors="replace").splitlines()):
            root.reporter.notice(line)
        root.reporter.notice(as_warning("that plan failed, so the new addresses count as missing"))
        return set()

    kept = set(plan.instances)
    for change in plan.managed:
        if change.deposed:
            continue
        if change.actions in (("delete",), ("forget",)):
            kept.discard(change.stored_address)
        else:
            kept.add(change.stored_address)
    return kept & addresses


def _probe(root: RootModule, flags: Sequence[str], targets: Sequence[str]) -> Plan:
    """Plan without a refresh or a lock. Raises PlanFailedError."""
    variables = [flag for flag in flags if flag.startswith("-var")]
    try:
        probe = plan_directory(
            root, [*variables, *targets, "-refresh=false", "-lock=false", "-no-color"]
        )
    except PlanFailedError:
        if root.binary.interrupts:
            raise KilolockError("terraform_failed", "the plan was interrupted") from None
        if not targets:
            raise
        # Terraform refuses targets that leave out a pending `moved` block.
        return _probe(root, flags, [])
    root.runs.end(probe.run)
    return probe.plan
