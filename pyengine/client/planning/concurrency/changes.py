"""Notice that a plan would undo an apply which ended after this command began.

The user could not know that apply's result, so the checkout probably lacks its change. The rule is
in sql/functions/plans/overlapping_changes.sql.

The rule compares objects, and not attributes or commits. So it also stops a newer checkout that
changes the same object again. Plain Terraform records no run, so its apply ends with its last
write.
"""

import time
from collections import defaultdict
from collections.abc import Iterable
from typing import Any, Final

from pyengine.client.configuration.syntax.addresses import is_root_output
from pyengine.client.planning.concurrency.retags import is_unbound_retag
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.key_spellings import other_spellings
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.text import local_time
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

_LONGEST_DELAY: Final = 2  # seconds


def name_overlap(root: RootModule, plan: Plan) -> str | None:
    """Name the overlapping runs that have changed objects which a plan changes again."""
    objects = describe_objects(find_undoing_changes(root, plan))
    if not objects:
        return None
    try:
        sent_at = time.monotonic()
        rows = _read_overlap(root, objects)
        # A request that was retried during an outage has arrived with an outdated duration.
        if not rows and time.monotonic() - sent_at > _LONGEST_DELAY:
            rows = _read_overlap(root, objects)
    except KilolockError as exc:
        if exc.code != "state_not_found":
            raise
        return None
    if not rows:
        return None
    return (
        f"{name_changes(rows)} in a run that ended after this one began; this apply could undo"
        " that. Update the checkout and apply again"
    )


def name_changes(rows: Iterable[dict[str, Any]]) -> str:
    """Say who changed what, from rows of kl.overlapping_changes or kl.changes_since_review."""
    by_run = defaultdict(list)
    for row in rows:
        by_run[_name_run(row), row["is_certain"]].append(row["address"])

    phrases = []
    for (run, is_certain), addresses in by_run.items():
        names = listed(addresses)
        if is_certain:
            phrases.append(f"{run} changed {names}")
        else:
            phrases.append(f"{run} may have changed {names} (the history is encrypted or pruned)")
    return listed(phrases, 3)


def _read_overlap(root: RootModule, objects: list[dict[str, Any]]) -> list[dict[str, Any]]:
    invocation = root.invocation
    rows = root.state.call(
        "overlapping_changes",
        elapsed=f"{time.monotonic() - invocation.began_at:.3f} seconds",
        invocation=invocation.id,
        objects=objects,
        slice=root.state.slice_name,
    )
    return list(rows)


def find_undoing_changes(root: RootModule, plan: Plan) -> list[PlannedChange]:
    """Return the changes with which a plan could undo something.

    A mere move, import or unbound retag undoes nothing. Nor does an output that follows the plan's
    resources, although unrelated applies often share one, unless it would reveal a secret.
    """
    changes = [change for change in plan.managed if change.actions != ("no-op",)]
    resources = {change.node for change in changes}
    changes = [change for change in changes if not is_unbound_retag(root, change)]
    configuration = root.configuration
    for change in plan.changes:
        if is_root_output(change.node) and change.actions != ("no-op",):
            inputs = configuration.closure([change.node]) if change.node in configuration else ()
            if resources.isdisjoint(inputs) or loses_sensitive(root, plan, change):
                changes.append(change)
    return changes


def loses_sensitive(root: RootModule, plan: Plan, change: PlannedChange) -> bool:
    """Return whether a change takes `sensitive` from a root output, so that the apply prints it."""
    if change.actions != ("update",) or change.node not in plan.sensitive_outputs:
        return False
    configuration = root.configuration
    return (
        change.node not in configuration or configuration.fact(change.node, "sensitive") != "true"
    )


def describe_objects(changes: Iterable[PlannedChange]) -> list[dict[str, Any]]:
    """Return the objects of some changes in the form that the SQL functions take."""
    return [
        entry
        for change in changes
        for entry in describe_object(change.address, change.deposed, change.moved_from)
    ]


def describe_object(
    address: str, deposed: str | None, moved_from: str | None = None
) -> list[dict[str, Any]]:
    """Return the entries of one object for `describe_objects`.

    The server looks for an object at `address` and at `moved_from`, and reports it as `address`. So
    each other spelling of its key gets an entry of its own, as if the object had moved from there.
    """
    places = other_spellings(address)
    if moved_from:
        places += [moved_from, *other_spellings(moved_from)]
    entry = {"address": address, "deposed": deposed or None, "moved_from": None}
    return [entry | {"moved_from": place} for place in places] or [entry]


def _name_run(row: dict[str, Any]) -> str:
    """Describe a version with the columns of `kl history`."""
    details = [f"v{row['version_no']}", row["source"], local_time(row["created_at"])]
    if row["run_id"]:
        details.append(f"run {row['run_id']}")
    return f"{row['actor']} ({', '.join(details)})"
