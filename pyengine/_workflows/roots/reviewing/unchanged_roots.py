"""Spare the apply of a review the plan of a root that the review has found unchanged.

Such a plan could apply nothing, because any change in it would be unreviewed. It could only stop
the job. So the review has a digest of the root's inputs, its state and the outputs that it reads,
and the apply skips the root while that digest is the same.

The digest is that of a receipt (skipping/receipts.py), so a root with an input that kl cannot hash
gets none. It leaves out the values of data sources, whose changes show in the next plan.
"""

from dataclasses import replace

from pyengine._workflows.configuration.named_files import content_digest
from pyengine._workflows.roots.outcome import Status
from pyengine._workflows.roots.reviewing.digests import keyed_hash
from pyengine._workflows.roots.running.work import RootTask
from pyengine._workflows.roots.skipping.inputs import Inputs
from pyengine._workflows.roots.skipping.receipts import digests_of, find_unusable_state
from pyengine.provider.lockfile import LOCK_FILE


def digests_for_review(task: RootTask) -> list[str]:
    """Return the digests for which a root's empty plan holds.

    `init` may have extended the lock file. The apply may have that one, or a fresh checkout.
    """
    before = task.comparison.inputs[task.root]
    after = replace(before, lock_file=content_digest(task.root.directory / LOCK_FILE))
    return sorted({_digest(task, before), _digest(task, after)})


def is_as_reviewed(task: RootTask) -> bool:
    """Return whether the empty plan of a review still holds at a root's turn in the apply."""
    root, review, comparison = task.root, task.options.review, task.comparison
    if review is None or (task.request.refreshes and not review.refresh):
        return False
    reviewed, inputs = review.by_name[root.name], comparison.inputs.get(root)
    if reviewed.result != Status.UNCHANGED.value or not reviewed.unchanged_digests:
        return False
    if inputs is None or inputs.never_skip_reason or _may_follow_a_change(task):
        return False
    if find_unusable_state(root, task.repository.heads[root], comparison.upstream):
        return False
    return _digest(task, inputs) in reviewed.unchanged_digests


def _may_follow_a_change(task: RootTask) -> bool:
    """Return whether an upstream root changes, which can reach a root without a new output.

    A reviewed change counts even if an earlier attempt has applied it.
    """
    assert task.options.review is not None
    if len(task.order.cycles[task.root]) > 1:
        return True
    for other in task.order.reaching(task.root):
        results = (task.options.review.by_name.get(other.name), task.outcomes.get(other))
        if any(result and result.changes for result in results):
            return True
    return False


def _digest(task: RootTask, inputs: Inputs) -> str:
    """Hash the inputs with the review's key, since a plain digest would confirm a guessed value."""
    root, repository = task.root, task.repository
    digests = digests_of(root, repository, inputs, repository.heads[root], task.comparison.upstream)
    return keyed_hash(task.options.review_keys[root], "unchanged", digests.steps[-1])[:32]
