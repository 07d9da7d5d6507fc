"""Spare the apply of a review the plan of a root that the review has found unchanged.

Such a plan could apply nothing, because any change in it would be unreviewed. It could only stop
the job. So the review has a digest of the root's files and variables, its state and the outputs
that it reads, and the apply skips the root while that digest is the same.

Unlike a receipt, the digest need not prove an empty plan. It lacks what data sources, the clock and
providers contribute. A change of those shows in the next plan, as after Terraform's saved plan.
"""

from dataclasses import replace

from pyengine.client.applying.from_request import has_hidden_write
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.planning.entry import Planned
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.records.planned_reads import planned_urls
from pyengine.client.roots.discovering.repository import Upstream
from pyengine.client.roots.outcome import Status
from pyengine.client.roots.reviewing.digests import keyed_hash
from pyengine.client.roots.reviewing.lookup_matching import has_lookups
from pyengine.client.roots.reviewing.lookups import find_changing
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.roots.running.work import RootTask
from pyengine.client.roots.skipping.inputs import Inputs
from pyengine.client.roots.skipping.receipts import digests_of, find_unusable_state
from pyengine.provider.lockfile import LOCK_FILE


def digests_for_review(task: RootTask, module: RootModule, planned: Planned) -> list[str]:
    """Return the digests for which a root's empty plan holds, or none if its apply must run.

    `init` may have extended the lock file. The apply may have that one, or a fresh checkout.
    """
    root, before = task.root, task.hashed_inputs
    if before is None or has_hidden_write(module, task.request, planned):
        return []
    if _may_look_up_a_change(task, module):
        return []
    known_reads = {(read.node, read.url) for read in root.reads}
    if planned_urls(module.configuration, planned.last.plan) - known_reads:
        return []

    after = replace(before, lock_file=content_digest(root.directory / LOCK_FILE))
    digests = {_digest(task, inputs, task.comparison.upstream) for inputs in (before, after)}
    return sorted(filter(None, digests))


def is_as_reviewed(task: RootTask) -> bool:
    """Return whether the empty plan of a review still holds at a root's turn in the apply."""
    root, review = task.root, task.options.review
    if review is None or (task.request.refreshes and not review.refresh):
        return False
    reviewed = review.by_name.get(root.name)
    if not (reviewed and reviewed.result == Status.UNCHANGED.value and reviewed.unchanged_digests):
        return False
    if _may_have_lost_objects(task, review):
        return False
    inputs = task.comparison.hash_inputs(root)
    if inputs is None:
        return False
    upstream = task.repository.read_upstream([root])
    return _digest(task, inputs, upstream) in reviewed.unchanged_digests


def _may_have_lost_objects(task: RootTask, review: Review) -> bool:
    """Return whether a root's objects may have gone with an object of an upstream root.

    A database that is replaced under the same name takes its schemas with it, and changes no
    output. A creation counts, too, because it may restore an object that was deleted by hand. The
    review has these changes even if an earlier attempt has made them.
    """
    upstream = {other.name for other in task.order.reaching(task.root)}
    return any(
        change.changes_object and not {"create", "delete"}.isdisjoint(change.actions)
        for reviewed in review.roots
        if reviewed.name in upstream
        for change in reviewed.changes
    )


def _may_look_up_a_change(task: RootTask, module: RootModule) -> bool:
    """Return whether the apply of this review may change an object that a data source finds.

    lookups.py predicts that only on evidence. Without a second plan, a change that it misses would
    end with status 0, although it has not reached this root.
    """
    is_in_cycle = len(task.order.cycles[task.root]) > 1  # some of its roots have no plan yet
    follows_a_change = is_in_cycle or bool(find_changing(task.root, task.order, task.outcomes))
    return follows_a_change and has_lookups(module.configuration)


def _digest(task: RootTask, inputs: Inputs, upstream: Upstream) -> str | None:
    """Hash the inputs with the review's key, since a plain digest would confirm a guessed value."""
    root, head = task.root, task.repository.heads[task.root]
    if find_unusable_state(root, head, upstream):
        return None
    digests = digests_of(root, task.repository, inputs, head, upstream)
    return keyed_hash(task.options.review_keys[root], "unchanged", digests.steps[-1])[:32]
