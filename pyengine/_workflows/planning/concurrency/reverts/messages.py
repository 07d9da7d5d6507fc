"""Word the reverts of a plan: warnings, the guard's objection, and advice in place of a hint."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from pyengine._workflows.configuration.addresses import Node
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.notices import as_warning
from pyengine._workflows.planning.concurrency.reverts.search import (
    LastRun,
    Revert,
    find_missing_runs,
)
from pyengine._workflows.planning.guards.verdict import ALLOW_REVERTS
from pyengine._workflows.planning.root_module import RootModule
from pyengine._workflows.terraform.plan import PlannedChange
from pyengine._workflows.text import cell, shorten
from pyengine.wording import count

_MOST_RUNS: Final = 10


def warn_of_reverts(
    reverts: Sequence[Revert], masked_addresses: Mapping[str, str] | None = None
) -> list[str]:
    """Return a warning for each run. `masked_addresses` hides the secret keys of some objects."""
    ordered = sorted(reverts, key=lambda revert: not revert.stops_apply)
    warnings = []
    for revert in ordered[:_MOST_RUNS]:
        run = revert.run
        shown = [(masked_addresses or {}).get(address, address) for address in run.addresses]
        warnings.append(f"{_describe(run, shown)}; this plan may revert that change")
    if others := ordered[_MOST_RUNS:]:
        warnings.append(
            f"this plan may also revert {count(len(others), 'other run')} of {name_actors(others)}"
        )
    return list(map(as_warning, warnings))


def name_stopping_reverts(
    root: RootModule, reverts: Sequence[Revert], *, can_skip: bool
) -> str | None:
    """Return the guard's objection. The warnings have named the objects."""
    stopping = [revert for revert in reverts if revert.stops_apply]
    if not stopping:
        return None
    skip = (
        " To plan only your own edits, use -skip-reverts with -changed or -f." if can_skip else ""
    )
    return (
        f"this plan may undo the work of {name_actors(stopping)}; update the checkout, and plan"
        f" again.{skip} If that work is merged, but was amended or combined with other edits, first"
        f" run {root.command('plan', '-changed')} in a clean checkout of the merge, with a token"
        f" that may write. To undo it deliberately, add {ALLOW_REVERTS}"
    )


def advise_update(
    root: RootModule,
    flags: Sequence[str],
    changes: Sequence[PlannedChange] = (),
    blocks: Iterable[Node] = (),
) -> str | None:
    """Return the advice that replaces a hint, if following that hint would lead to a revert.

    The hint would allow some changes, or put some blocks into the scope. `flags` has the plan's.
    """
    if root.work_tree is None or ALLOW_REVERTS in root.invocation.overrides:
        return None
    reverts = find_missing_runs(root, Variables(root.directory, flags), changes, blocks)
    if not reverts:
        return None
    runs = [_describe(revert.run, revert.run.addresses) for revert in reverts]
    return f"{shorten(runs, 3)}; update the checkout, and plan again"


def _describe(run: LastRun, addresses: Sequence[str]) -> str:
    verb = "last applied" if run.is_certain else "may have last applied"
    branch = f" on branch {run.source.branch}" if run.source and run.source.branch else ""
    source = f"commit {run.git_commit[:12]}"
    if run.source and run.source.uncommitted != []:
        source = f"uncommitted edits of {source}"
    return (
        f"{run.actor} {verb} {shorten(addresses)} at {cell(run.applied_at)}{branch} from {source},"
        " which this checkout does not contain"
    )


def name_actors(reverts: Iterable[Revert]) -> str:
    """Return the actors of some runs, for a sentence."""
    return shorten(sorted({revert.run.actor for revert in reverts}))
