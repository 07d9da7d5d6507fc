"""Let an empty plan settle the moves of `kl state mv -to-state`.

That command moves an object to another state. The move is pending until the user has moved the
resource block, too, and kl reports any plan that would undo it. To settle a move is to record that
the block has followed, which an apply normally does.

Once a block has followed its object, however, the plan is empty, and a pipeline runs no apply. So
an empty plan settles moves as well, unless its files may differ from the default branch. That
branch could still destroy the object.
"""

import glob
from collections.abc import Iterator
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.planning.guards.links import settle_moves
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan

_SUFFIXES: Final = ("tf", "tf.json", "tofu", "tofu.json", "tfvars", "tfvars.json")


def settle_followed(
    root: RootModule, variables: Variables, plan: Plan, moves: list[Link], version_no: int
) -> list[Link]:
    """Settle the moves that a complete and empty plan has seen. Return those that stay pending.

    An object may have moved while Terraform was planning. `version_no` is the version before the
    plan, or 0 for a plain plan, which has the whole state and so shows the moves that it has seen.
    """
    seen = moves if version_no else [move for move in moves if _is_in_plan(move, plan)]
    if not seen or git.may_be_unmerged(root.directory, list(_pathspecs(root, variables))):
        return moves
    if not settle_moves(root.state, seen, version_no or root.state.read_version_no()):
        return moves
    settled = set(seen)
    return [move for move in moves if move not in settled]


def _is_in_plan(move: Link, plan: Plan) -> bool:
    """Return whether the plan's state has an object that moved in, or lacks one that moved out."""
    return plan.state.has_instance(move.address) == (move.relation is Relation.ARRIVED)


def _pathspecs(root: RootModule, variables: Variables) -> Iterator[str]:
    """Yield git's patterns for the configuration, its local modules and its variable files."""
    configuration = root.configuration
    yield ":(top,glob)**/.kl.toml"
    for directory in {configuration.module(name).path.resolve() for name in configuration.modules}:
        is_downloaded = directory.is_relative_to(root.binary.data.resolve())
        if not is_downloaded:
            for suffix in _SUFFIXES:
                yield f":(glob){glob.escape(str(directory))}/*.{suffix}"
    top = repository_of(root.directory)
    for path in variables.files:
        if top and path.is_relative_to(top):
            yield f":(literal){path}"
