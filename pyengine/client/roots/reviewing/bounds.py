"""Stop an unattended apply of a root that goes beyond its review file.

`kl plan -recursive -out` writes that file (review_file.py), and the apply plans each root again.
Before the new plan is applied, `check_review` checks that the root has the reviewed state and files
(`find_difference`) and the reviewed modules and providers, and that the plan has only reviewed
changes (`name_unreviewed`) and values (bound_values.py). Each check returns the reason to stop, or
None.

A root is *idle* if the review has no changes for it, or lacks it. Other merges may edit such a
root, so a difference does not stop it. It becomes *read-only* instead: its plan must be empty, and
is not applied. Even the apply of an empty plan could store refreshed values, upgrade their schema,
or encrypt the state with another key, all under code that this review has not seen.
"""

from functools import partial

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.planning.reporting.change_records import (
    ChangeRecord,
    describe,
    has_effects,
    records_of,
)
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.roots.outcome import Status
from pyengine.client.roots.reviewing.bound_values import name_other_values
from pyengine.client.roots.reviewing.digests import RootDigest, module_digests, root_digest
from pyengine.client.roots.reviewing.free_inputs import find_shared
from pyengine.client.roots.reviewing.given_variables import find_forgotten
from pyengine.client.roots.reviewing.later_changes import name_later_changes
from pyengine.client.roots.reviewing.provider_inputs import provider_versions
from pyengine.client.roots.reviewing.releases import release_digests
from pyengine.client.roots.reviewing.review_file import ReviewedRoot, url_of
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.client.roots.running.work import RootTask, RunOptions
from pyengine.text.wording import listed


def is_read_only(task: RootTask, module: RootModule) -> bool:
    """Return whether an initialized root is idle, and not known to be the reviewed one."""
    review = task.options.review
    if review is None or not review.is_idle(task.root.name):
        return False
    reviewed = review.by_name.get(task.root.name)
    if reviewed is None or not reviewed.has_plan:  # its modules and providers are unknown
        return True
    return bool(_find_any_difference(task, module))


def check_review(task: RootTask, module: RootModule, last: Round, notices: list[str]) -> str | None:
    """Return why the review file does not cover the plan, or None if nothing is wrong.

    A notice about the differences that the review allows is reported, and added to `notices`.
    """
    review = task.options.review
    assert review is not None
    if task.request.is_read_only:
        return _check_empty(task, module, last)

    reviewed = review.by_name[task.root.name]
    compare_values = partial(name_other_values, task, module, last, notices, reviewed)
    if not last.needs_apply:  # it may be empty because it lacks a reviewed value
        return _name_other_releases(task, module, reviewed) or compare_values()
    if difference := _find_any_difference(task, module):
        return difference

    changes = records_of(last.plan)
    unreviewed = name_unreviewed(module.state, changes, reviewed)
    # The plan could undo a colleague's change since the review, even within the reviewed
    # attributes.
    if later := name_later_changes(module.state, changes, review, reviewed):
        return f"{later}; {unreviewed or 'review again'}"
    return unreviewed or compare_values() or _name_shared_inputs(task, reviewed)


def find_difference(
    root: DiscoveredRoot, checkout: Checkout | None, options: RunOptions
) -> str | None:
    """Say how the state address, variables or files of a root differ from the reviewed ones."""
    assert options.review is not None
    reviewed = options.review.by_name.get(root.name)
    if reviewed is None:
        return "it is not in the review; review again"
    if reviewed.state != url_of(root):
        return "its state address differs from the reviewed one; review again"
    if reviewed.variables and (forgotten := find_forgotten(root, reviewed.variables)):
        return (
            f"the review got {listed(forgotten)} from -var or -var-file, but this apply does not;"
            f" repeat those flags; {reviewed.advise_freeing(forgotten)}, and review again"
        )
    if not reviewed.digest:
        return "its plan failed in the review; review again"

    key = options.review_keys.get(root)
    current = root_digest(root, checkout, key, reviewed.unbound_attributes or ())
    if current.key_id != reviewed.key_id:
        return "it was reviewed with another database, whose key kl lacks; review again"
    if current.whole == reviewed.digest:
        return None
    return _explain_files(reviewed, current, has_other_commit=options.has_other_commit)


def _check_empty(task: RootTask, module: RootModule, last: Round) -> str | None:
    """Return why a read-only root stops, or None if its plan is empty."""
    changes = records_of(last.plan)
    # The data source of a check block is read in every plan.
    has_only_reads = bool(changes) and not has_effects(changes)
    if has_only_reads or not last.has_changes:
        return None

    assert task.options.review is not None
    reviewed = task.options.review.by_name.get(task.root.name)
    if reviewed and reviewed.waiting:
        return "it was waiting for an upstream root, and needs another review; review again"
    if difference := _find_any_difference(task, module):
        return f"its plan has changes ({describe(changes)}), and {difference}"
    assert reviewed is not None
    unreviewed = name_unreviewed(module.state, changes, reviewed)
    return unreviewed or "its plan has changes that were not reviewed; review again"


def _find_any_difference(task: RootTask, module: RootModule) -> str | None:
    """Say how an initialized root differs from the reviewed one."""
    assert task.options.review is not None
    # An upstream apply, or anyone else, may have written a file since the run began.
    checkout = task.repository.read_again(task.root)
    if difference := find_difference(task.root, checkout, task.options):
        return difference
    return _name_other_releases(task, module, task.options.review.by_name[task.root.name])


def _name_shared_inputs(task: RootTask, reviewed: ReviewedRoot) -> str | None:
    """Name the free inputs that another merge may have changed since the review.

    kl cannot compare their values, so any other commit, or any edit of an upstream root, counts.
    """
    shared = find_shared(reviewed.free_inputs or {})
    if not shared:
        return None

    upstream = task.order.reaching(task.root) & set(task.repository.roots)
    edited = [other for other in upstream if find_difference(other, other.checkout, task.options)]
    if not (edited or task.options.has_other_commit):
        return None
    return (
        f"{name_roots(edited) or 'the repository'} has changed since the review, which does not"
        f" bind these inputs: {listed(shared)}; review again"
    )


def _name_other_releases(task: RootTask, module: RootModule, reviewed: ReviewedRoot) -> str | None:
    key = task.options.review_keys[task.root]
    return _name_other_modules(module, reviewed, key) or _name_other_providers(module, reviewed)


def _name_other_modules(module: RootModule, reviewed: ReviewedRoot, key: bytes) -> str | None:
    """Name the modules that `init` has installed with other files than for the review."""
    if not reviewed.modules:
        return None
    current = module_digests(module.configuration, key)
    names = _name_differing(reviewed.modules, current)
    if reviewed.releases:
        releases = release_digests(module.configuration, key)
        names = sorted({*names, *_name_differing(reviewed.releases, releases)})
    if not names:
        return None
    return (
        f"these modules differ from the reviewed ones: {listed(names, 5)}; review again, after"
        " init -upgrade if that job keeps its modules; to keep a release, pin its version or commit"
    )


def _name_other_providers(module: RootModule, reviewed: ReviewedRoot) -> str | None:
    """Name the providers that `init` has selected in another version than for the review."""
    if not reviewed.providers:
        return None
    others = [
        f"{source} {version} instead of {reviewed.providers[source]}"
        for source, version in sorted(provider_versions(module.configuration).items())
        # `init` drops a provider from the lock file once an apply has removed its last object.
        if reviewed.providers.get(source, version) != version
    ]
    if not others:
        return None
    return (
        f"these providers differ from the reviewed ones: {listed(others, 5)}; review again; to keep"
        " a version, commit .terraform.lock.hcl"
    )


def _explain_files(reviewed: ReviewedRoot, current: RootDigest, *, has_other_commit: bool) -> str:
    """Name the files that differ, and the entries that would free the variables of a job's file."""
    names = _name_differing(reviewed.files, current.files)
    where = listed(names, 5) or "its [[root]] table in .kl.toml, or the order of -var-file"
    reason = f"its files differ from the reviewed ones: {where}; review again"
    assignments = (reviewed.assignments or {}).items() ^ current.assignments.items()
    variables = {name for name, _ in assignments}
    if variables and not has_other_commit:
        reason += f"; {reviewed.advise_freeing(variables)}"
    return reason


def _name_differing(reviewed: dict[str, str], current: dict[str, str]) -> list[str]:
    names = []
    for name in sorted(reviewed | current):
        if name not in reviewed:
            names.append(f"{name} (new)")
        elif name not in current:
            names.append(f"{name} (missing)")
        elif reviewed[name] != current[name]:
            names.append(name)
    return names


def name_unreviewed(
    state: StateClient, changes: list[ChangeRecord], reviewed: ReviewedRoot
) -> str | None:
    """Name the changes that go beyond a review."""
    positions = state.call_server("unreviewed_changes", reviewed=reviewed.changes, planned=changes)
    names = []
    for change in (changes[position] for position in positions):
        name = f"{change.action} {change.address}"
        if details := change.details():
            name += f" ({details})"
        names.append(name)
    if not names:
        return None
    cause = "its review was incomplete, and " if reviewed.result == Status.INCOMPLETE.value else ""
    return f"{cause}these changes were not reviewed: {listed(names)}; review again"
