"""Stop an unattended apply of a root that goes beyond its review file.

`kl plan -recursive -out` writes that file (review_file.py), and the apply plans each root again.
Before the new plan is applied, `check_review` checks that the root has the reviewed state and files
(`find_difference`) and the reviewed modules and providers, and that the plan has only reviewed
changes (`name_unreviewed`) and values (bound_values.py). Each check returns the reason to stop, or
None.
"""

from functools import partial

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.planning.reporting.change_records import ChangeRecord, records_of
from pyengine.client.planning.rounds.one_round import Round
from pyengine.client.roots.outcome import Status
from pyengine.client.roots.reviewing.bound_values import name_other_values
from pyengine.client.roots.reviewing.digests import RootDigest, module_digests, root_digest
from pyengine.client.roots.reviewing.given_variables import find_forgotten
from pyengine.client.roots.reviewing.later_changes import name_later_changes
from pyengine.client.roots.reviewing.provider_inputs import provider_versions
from pyengine.client.roots.reviewing.releases import release_digests
from pyengine.client.roots.reviewing.review_file import Review, ReviewedRoot, url_of
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.work import RootTask
from pyengine.hcl.module_directory import CONFIGURATION
from pyengine.text.wording import listed


def check_review(task: RootTask, module: RootModule, last: Round, notices: list[str]) -> str | None:
    """Return why the review file does not cover the plan, or None if nothing is wrong.

    A notice about the differences that the review allows is reported, and added to `notices`.
    """
    review, root = task.options.review, task.root
    assert review is not None
    compare_values = partial(name_other_values, task, module, last, notices)
    key, reviewed = task.options.review_keys[root], review.by_name[root.name]
    if reviewed.waiting and last.needs_apply:
        return "it was waiting for an upstream root, and needs another review; review again"
    if other_modules := _name_other_modules(module, reviewed, key):
        return other_modules
    if other_providers := _name_other_providers(module, reviewed):
        return other_providers
    if not last.needs_apply:  # it may be empty because it lacks a reviewed value
        return compare_values(reviewed)
    # An upstream apply, or anyone else, may have written a file since the run began.
    checkout = task.repository.read_again(root)
    if difference := find_difference(root, checkout, review, key, has_changes=last.has_changes):
        return difference

    changes = records_of(last.plan)
    unreviewed = name_unreviewed(module.state, changes, reviewed)
    # The plan could undo a colleague's change since the review, even within the reviewed
    # attributes.
    if later := name_later_changes(module.state, changes, review, reviewed):
        return f"{later}; {unreviewed or 'review again'}"
    return unreviewed or compare_values(reviewed)


def find_difference(
    root: DiscoveredRoot,
    checkout: Checkout | None,
    review: Review,
    key: bytes | None,
    *,
    has_changes: bool = False,
) -> str | None:
    """Say how a root differs from the one that was reviewed.

    A root needs its variable files only if its review or its new plan has changes.
    """
    reviewed = review.by_name.get(root.name)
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

    current = root_digest(root, checkout, key, reviewed.unbound_attributes or ())
    if current.key_id != reviewed.key_id:
        return "it was reviewed with another database, whose key kl lacks; review again"
    if current.whole == reviewed.digest:
        return None
    return _explain_files(reviewed, current, has_changes=has_changes)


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


def _explain_files(reviewed: ReviewedRoot, current: RootDigest, *, has_changes: bool) -> str | None:
    """Name the files that differ, and the entries that would free their variables."""
    is_idle = not (has_changes or reviewed.changes)
    if is_idle and _lacks_only_variables(reviewed.files, current.files):
        return None
    names = _name_differing(reviewed.files, current.files)
    where = listed(names, 5) or "its [[root]] table in .kl.toml, or the order of -var-file"
    reason = f"its files differ from the reviewed ones: {where}; review again"
    assignments = (reviewed.assignments or {}).items() ^ current.assignments.items()
    if variables := {name for name, _ in assignments}:
        reason += f"; {reviewed.advise_freeing(variables)}"
    return reason


def _lacks_only_variables(reviewed: dict[str, str], current: dict[str, str]) -> bool:
    lacks_configuration = any(name.endswith(CONFIGURATION) for name in reviewed.keys() - current)
    return current.items() < reviewed.items() and not lacks_configuration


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
