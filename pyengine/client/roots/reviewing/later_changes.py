"""Stop an apply that would undo what another run has changed since the review.

A review file does not bind the old values of its changes. Suppose that a colleague changes a
reviewed attribute before the review is applied. The new plan would set it back and still be within
the review, although no reviewer saw that.

So the plan records the state's version (`read_version_id`), and the apply queries the server for
later changes of the reviewed objects (`name_later_changes`). The rule is in
sql/functions/plans/changes_since_review.sql. `was_applied` only serves a notice at the end of the
run.
"""

from collections.abc import Iterable
from typing import Any

from msgspec import UNSET

from pyengine.client.planning.concurrency.changes import describe_object, name_changes
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.planning.reporting.change_records import ChangeRecord
from pyengine.client.roots.reviewing.review_file import Review, ReviewedRoot
from pyengine.errors import KilolockError


def read_version_id(state: StateClient) -> str | None:
    """Return the state's current version, for a review. Call it before the plan, to miss no change.

    The result is None if there is no state yet.
    """
    try:
        version_id: str | None = state.call("current_version_id", slice=state.slice_name)
    except KilolockError as exc:
        if exc.code == "state_not_found":
            return None
        raise
    return version_id


def name_later_changes(
    state: StateClient, changes: Iterable[ChangeRecord], review: Review, reviewed: ReviewedRoot
) -> str | None:
    """Name the runs that have changed reviewed objects which a plan still changes."""
    objects = _still_changed(changes, reviewed)
    if not objects or reviewed.version_id is UNSET:
        return None
    try:
        rows = state.call(
            "changes_since_review",
            version_id=reviewed.version_id,
            review=review.checksum,
            objects=objects,
            slice=state.slice_name,
        )
    except KilolockError as exc:
        if exc.code != "state_not_found":
            raise
        return None

    if not rows:
        return None
    return f"since the review, {name_changes(rows)}; this apply could undo that"


def was_applied(state: StateClient, reviewed: ReviewedRoot) -> bool:
    """Return whether any run has written a reviewed object since the review.

    If the plan is empty now, that run has made the changes. Otherwise they were never needed, as
    with a value that was unknown in a preview.
    """
    if reviewed.version_id is UNSET:
        return False
    objects = [
        entry
        for change in reviewed.changes
        if change.kind in ("resource", "output")
        for entry in describe_object(change.address, change.deposed)
    ]
    try:
        rows = state.call(
            "changes_since_review",
            version_id=reviewed.version_id,
            review="",  # earlier attempts with this review count, too
            objects=objects,
            slice=state.slice_name,
        )
    except KilolockError:  # the result only decides the wording of a notice
        return False
    return bool(rows)


def _still_changed(changes: Iterable[ChangeRecord], reviewed: ReviewedRoot) -> list[dict[str, Any]]:
    """Return the reviewed objects that a plan changes. A mere move or import undoes nothing."""
    # For each reviewed address, the address from which the review moved it, or None.
    earlier_addresses = {change.address: change.moved_from for change in reviewed.changes}
    objects = []
    for change in changes:
        writes_values = change.kind in ("resource", "output") and change.actions != ("no-op",)
        is_reviewed = change.address in earlier_addresses
        if writes_values and is_reviewed:
            # Another run may have made the reviewed move already.
            moved_from = change.moved_from or earlier_addresses[change.address]
            objects += describe_object(change.address, change.deposed, moved_from)
    return objects
