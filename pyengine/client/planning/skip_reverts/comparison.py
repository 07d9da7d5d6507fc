"""Stop a plan that relies on other source code than a run whose changes it leaves out.

Leaving out Bob's change of all buckets does not make Ann's new bucket private. No plan of her
checkout can, so she waits for his merge. The rules are in sql/functions/plans/changed_source.sql.

`-changed` meets every such run, because the run has ended the cached results of its blocks. The
scope of `-f` may have none of those blocks, so the runs are looked up.
"""

from collections import defaultdict
from collections.abc import Sequence

import msgspec

from pyengine.client.configuration.syntax.addresses import addresses
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.guards.verdict import Guard, Objection
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.search import Revert, find_missing_runs, of_other_branches
from pyengine.client.planning.reverts.shared_values import SourceHashes
from pyengine.client.planning.reverts.ways_out import name_work
from pyengine.client.planning.skip_reverts.objections import Stop
from pyengine.client.terraform.plan import Plan
from pyengine.text.wording import listed


def find_open_runs(root: RootModule, variables: Variables) -> list[Revert]:
    """Return the runs of other branches that last changed any object of the configuration."""
    found = find_missing_runs(root, variables, blocks=root.configuration.nodes("resource"))
    return of_other_branches(root, [revert for revert in found if revert.is_missing])


def find_difference(
    root: RootModule, reverts: Sequence[Revert], plan: Plan, hashes: SourceHashes
) -> Stop | None:
    """Object to the final plan if its hashes differ from those of a run that it leaves out."""
    if hashes.shared_values is None:
        return None
    runs_by_work = defaultdict(set)
    for revert in reverts:
        runs_by_work[name_work(revert.run)].add(revert.run.run_id)
    rows = []
    for runs in runs_by_work.values():
        rows += root.state.call(
            "differing_sources",
            runs=sorted(runs),
            blocks=addresses({change.node for change in plan.managed}),
            block_texts=hashes.block_texts,
            shared_values=msgspec.to_builtins(hashes.shared_values),
        )
    if not rows:
        return None

    run_ids = {row["run_id"] for row in rows}
    causes = [revert for revert in reverts if revert.run.run_id in run_ids]
    names = {
        f"the inputs of the loop of {row['name']}" if row["cause"] == "loop" else row["name"]
        for row in rows
    }
    works = listed(sorted({name_work(revert.run) for revert in causes}))
    reason = (
        f"this plan and {works} rely on different versions of {listed(sorted(names))}, so an object"
        f" could lack one of the edits; wait for the merge of {works}, update this branch, and plan"
        " again. If that work waits for yours, merge its branch into this one instead"
    )
    return Stop(Objection(Guard.NOT_SKIPPED, reason), causes, hashes.shared_values.find_tags(names))
