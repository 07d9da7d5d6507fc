"""Have the server compare planned values with those from before the runs that a checkout lacks.

The rules are in sql/functions/plans/mere_reverts.sql. The server returns only addresses.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.concurrency.retags import (
    list_unbound_tags,
    without_unbound_values,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.search import (
    Revert,
    find_missing_runs,
    objects_of,
    only_for,
)
from pyengine.client.terraform.plan import Json, PlannedChange
from pyengine.client.terraform.state_changes import (
    as_plain_json,
    planned_values,
)
from pyengine.client.text import encode_json

# After this many runs in a row, a change counts as an edit of both sides.
_MOST_RUNS: Final = 50
# For kl.mere_reverts, this equals every stored value.
_ANY_VALUE: Final = {"(unknown)": True}


def find_mere_reverts(
    root: RootModule,
    variables: Variables,
    changes: Sequence[PlannedChange],
    run_ids: Collection[str],
    inherited: Collection[str],
) -> tuple[list[PlannedChange], list[Revert]]:
    """Return the changes that only undo missing runs, of which `run_ids` has the last ones.

    Also return the earlier ones. Such a run may only seem to be missing, so a change that the base
    plans, too (`inherited`), need not undo them all.
    """
    missing, restored = set(run_ids), set[str]()
    all_earlier: list[Revert] = []
    for _ in range(_MOST_RUNS):
        rest = [change for change in changes if change.address not in restored]
        earlier = find_missing_runs(
            root, variables, rest, ignored_runs=missing, trusts_own_files=False
        )
        earlier = [revert for revert in earlier if revert.is_missing]
        unfinished = objects_of(earlier).difference(inherited)
        restored |= _find_restored(root, rest, missing) - unfinished
        earlier = only_for(objects_of(earlier) - restored, earlier)
        if not earlier:
            break
        missing.update(revert.run.run_id for revert in earlier)
        all_earlier += earlier
    return [change for change in changes if change.address in restored], all_earlier


def _find_restored(
    root: RootModule, changes: Sequence[PlannedChange], run_ids: set[str]
) -> set[str]:
    """Return the objects that would again be as they were before some runs."""
    changes = [without_unbound_values(root, change) for change in changes]
    restored = root.state.call(
        "mere_reverts",
        changes=[{"address": each.address, "planned": _set_values(each)} for each in changes],
        runs=sorted(run_ids),
        unbound_tags=list_unbound_tags(root),
        slice=root.state.slice_name,
    )
    return set(restored)


def _set_values(change: PlannedChange) -> Json:
    """Return the attributes that a change sets, or None if it removes its object."""
    if change.actions == ("delete",):
        return None
    planned = planned_values(change)
    if change.actions != ("update",):
        return {name: as_plain_json(value) for name, value in planned.items()}
    return {
        name: _mask_kept_parts(as_plain_json(planned[name]), as_plain_json(change.before.get(name)))
        for name in change.updated & planned.keys()
    }


def _mask_kept_parts(planned: Json, present: Json) -> Json:
    """Let the members that an update keeps match anything. Leaving it out cannot lose them.

    They may have drifted since the earlier version, like the labels of a Kubernetes manifest.
    """
    if not (isinstance(planned, dict) and isinstance(present, dict)):
        return planned
    masked = dict(planned)
    for key in planned.keys() & present.keys():
        if encode_json(planned[key]) == encode_json(present[key]):
            masked[key] = _ANY_VALUE
        else:
            masked[key] = _mask_kept_parts(planned[key], present[key])
    return masked


def find_losing_outputs(
    root: RootModule, flags: Sequence[str], changes: Sequence[PlannedChange], run_ids: Iterable[str]
) -> set[Node]:
    """Return the changing outputs that would undo some runs, or a colleague's missing one."""
    if not changes:
        return set()
    reverts = find_missing_runs(root, Variables(root.directory, flags), changes, with_doubts=True)
    runs = {*run_ids, *(revert.run.run_id for revert in reverts if not revert.run.is_own)}
    if not runs:
        return set()
    outputs = []
    for change in changes:
        planned = None if change.actions == ("delete",) else as_plain_json(change.after)
        outputs.append({"address": change.address, "planned": planned})
    losing = root.state.call(
        "outputs_losing_changes",
        outputs=outputs,
        runs=sorted(runs),
        slice=root.state.slice_name,
    )
    return set(map(node_of, losing))
