"""Notice that a plan would undo a `state mv`: it creates the old address, and drops the new one.

Such a move has no commit, so neither git nor a plan of the base can clear this revert, and
-skip-reverts does not leave it out. sql/functions/plans/moved_away.sql finds the moves.
"""

import re
import shlex
from collections.abc import Collection, Mapping, Sequence

import msgspec

from pyengine._workflows.actors import actor_of
from pyengine._workflows.configuration.addresses import node_of
from pyengine._workflows.notices import as_warning
from pyengine._workflows.planning.concurrency.reverts.last_runs import is_encrypted
from pyengine._workflows.planning.guards.verdict import ALLOW_REVERTS
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.terraform.plan import Plan
from pyengine._workflows.text import shorten
from pyengine.errors import KilolockError


class StateMove(msgspec.Struct, frozen=True):
    """A row of kl.moved_away."""

    address: str
    new_address: str
    actor: str
    version_no: int
    only_warns: bool


def find_reverted_moves(
    root: RootModule, plan: Plan, dropped: Collection[str] = ()
) -> list[StateMove]:
    """Return the moves that a plan undoes. Its checkout is known to lack those in `dropped`."""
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
    return [
        move
        for move in _read_moves(root, created)
        if move.new_address in lost or not (move.new_address in planned or _may_keep(root, move))
    ]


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
            f"{actor} moved {shorten(pairs)} in the state; this plan creates the old address again,"
            " and does not keep the new one"
        )
        for actor, pairs in by_actor.items()
    ]


def name_stopping_moves(root: RootModule, moves: Sequence[StateMove]) -> str | None:
    """Return the guard's objection. The warnings have named the objects."""
    stopping = [move for move in moves if not move.only_warns]
    if not stopping:
        return None
    actors = shorten(sorted({move.actor for move in stopping}))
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
        if exc.code not in ("server_too_old", "state_not_found"):  # neither has recorded a move
            raise
        return []
    return msgspec.convert(rows, list[StateMove])


def _may_keep(root: RootModule, move: StateMove) -> bool:
    """Return whether the configuration may have a new address that is outside the plan's scope."""
    block = node_of(move.new_address)
    if block != node_of(move.address):
        return block in root.configuration
    # One block cannot have both `count` and `for_each`.
    return _with_blank_keys(move.address) == _with_blank_keys(move.new_address)


def _with_blank_keys(address: str) -> str:
    without_strings = re.sub(r'"(?:[^"\\]|\\.)*"', '""', address)
    return re.sub(r"\[\d+\]", "[0]", without_strings)
