"""Word the reverts of a plan: warnings, the guard's objection, and advice in place of a hint."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.git import history
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.notices import as_warning
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import ALLOW_REVERTS
from pyengine.client.planning.reverts.search import (
    Revert,
    find_missing_runs,
)
from pyengine.client.planning.reverts.ways_out import (
    name_ways_out,
    repeat_variables,
)
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.text import local_time
from pyengine.text.wording import count, listed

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
        warnings.append(f"{_describe(revert, shown)}; this plan may revert that change")
    if others := ordered[_MOST_RUNS:]:
        warnings.append(
            f"this plan may also revert {count(len(others), 'other run')} of {name_actors(others)}"
        )
    return list(map(as_warning, warnings))


def warn_of_refusal(root: RootModule, plan: Plan) -> list[str]:
    """Return a warning if a plan has changes, and git cannot read the checkout."""
    if not (plan.has_changes and root.git_refusal):
        return []
    reason = f"git cannot read this checkout: {root.git_refusal}"
    return [as_warning(f"reverts are not checked, because {reason}")]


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
        f"this plan may undo the work of {name_actors(stopping)}; {name_remedy(root, stopping)}."
        f"{skip} To undo all of it deliberately, add {ALLOW_REVERTS}"
    )


def name_remedy(root: RootModule, reverts: Sequence[Revert]) -> str:
    """Say how the checkout can get the edits of some runs."""
    tree = root.work_tree
    if tree is None:
        return "plan again in a checkout that git can read"
    if repair := _name_repair(tree, reverts):
        return f"{repair}, and plan again"

    times = [datetime.fromisoformat(revert.run.applied_at) for revert in reverts]
    if not (times and tree.target) or history.may_be_behind(tree, max(times)):
        return "update the checkout, and plan again"
    known = tree.find_target_name() or tree.target
    if tree.target.startswith("refs/remotes/"):
        known += " as last fetched"
    return f"this checkout already has all of {known}, so wait for the merge if that work is open"


def _name_repair(tree: WorkTree, reverts: Sequence[Revert]) -> str | None:
    """Name a defect of the clone, which a pull does not repair."""
    if any(revert.has_stale_submodule for revert in reverts):
        stale = listed([str(path.relative_to(tree.top)) for path in tree.stale_submodules])
        return (
            f"the submodule {stale} is behind the commit that HEAD records, so run git submodule"
            " update --recursive"
        )
    if tree.is_shallow:
        return (
            "this clone is shallow, which can hide a merge, so fetch the full history with the"
            " default branch"
        )
    if tree.lacks_target:
        return f"this clone lacks origin/{tree.target_name}, which can hide a merge, so fetch it"
    return None


def advise_update(
    root: RootModule,
    flags: Sequence[str],
    changes: Sequence[PlannedChange] = (),
    blocks: Collection[Node] = (),
) -> str | None:
    """Return the advice that replaces a hint, if following that hint would lead to a revert.

    The hint would allow some changes, or put some blocks into the scope. `flags` has the plan's.
    """
    if root.work_tree is None or ALLOW_REVERTS in root.invocation.overrides:
        return None
    reverts = find_missing_runs(root, Variables(root.directory, flags), changes, blocks)
    return advise_against(root, flags, reverts, changes)


def advise_against(
    root: RootModule,
    flags: Sequence[str],
    reverts: Sequence[Revert],
    changes: Sequence[PlannedChange],
) -> str | None:
    """Like `advise_update`, for reverts that are known."""
    if not reverts or ALLOW_REVERTS in root.invocation.overrides:
        return None
    runs = [_describe(revert, revert.run.addresses) for revert in reverts]
    way_out = name_ways_out(root, repeat_variables(root, flags), reverts, changes, only_first=True)
    return "; ".join([listed(runs, 3), name_remedy(root, reverts), *way_out])


def _describe(revert: Revert, addresses: Sequence[str]) -> str:
    run = revert.run
    verb = "last applied" if run.is_certain else "may have last applied"
    place = f" on branch {run.branch}" if run.branch else ""
    if run.pull_request:
        place += f" in pull request {run.pull_request.number}"
    source = f"commit {run.git_commit[:12]}"
    if run.source and run.source.uncommitted != []:
        source = f"uncommitted edits of {source}"

    if revert.has_stale_submodule:
        lack = "and this checkout has an outdated submodule"
    elif revert.is_missing:
        lack = "which this checkout does not contain"
    else:
        lack = "whose edits this checkout may lack"
    time = local_time(run.applied_at)
    return f"{run.actor} {verb} {listed(addresses)} at {time}{place} from {source}, {lack}"


def name_actors(reverts: Iterable[Revert]) -> str:
    """Return the actors of some runs, for a sentence."""
    return listed(sorted({revert.run.actor for revert in reverts}))
