"""Run the stored policies for many root modules.

A plan checks all roots together, once the last one has been planned. An apply checks the real plan
of each root just before it applies that plan. The earlier roots are stored by then. Of the later
ones, it knows only the removals that the review file lists.

policies makes the check itself. One request covers one server, one Kilolock environment and one
token, so this file groups the roots by those.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress

from pyengine.client.policies.checking import check_plans, stored_policies
from pyengine.client.policies.plans import StatePlan, removal_plan
from pyengine.client.policies.report import Report
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes
from pyengine.client.roots.reviewing.review_file import Review
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.errors import KilolockError


def find_policies(repository: Repository, *, only_mandatory: bool = False) -> set[str]:
    """Return the names of the policies for the selected roots."""
    names = set()
    for first, *_ in _checkable_together(repository, repository.roots):
        with suppress(KilolockError):  # each of these roots then fails by itself
            settings = repository.servers.settings(first)
            names.update(
                stored_policies(repository.invocation, settings, only_mandatory=only_mandatory)
            )
    return names


def check_run(repository: Repository, outcomes: Outcomes, ignored: Collection[str]) -> Report:
    """Return the violations that the plans of a run add together."""
    plans = {root: outcome.policy_plan for root, outcome in outcomes.items() if outcome.policy_plan}
    report = Report()
    checked_environments = set()
    for roots in _checkable_together(repository, plans):
        settings = repository.servers.settings(roots[0])
        report += check_plans(
            repository.invocation, settings, [plans[root] for root in roots], ignored
        )
        if _environment_of(roots[0]) in checked_environments:
            limit = f"policies checked {name_roots(roots)} apart from the roots with another token"
            report += Report(limits=[limit])
        checked_environments.add(_environment_of(roots[0]))
    return report


def pending_removals(
    root: DiscoveredRoot, repository: Repository, outcomes: Outcomes, review: Review | None
) -> list[StatePlan]:
    """Return the reviewed removals of the other roots that have not ended yet.

    Without them, an object that moves between two roots would conflict with itself.
    """
    if review is None:
        return []
    waiting = [other for other in repository.roots if other is not root and other not in outcomes]
    # The first group starts with `root`, and has the roots that its request can cover.
    _, *others = _checkable_together(repository, [root, *waiting])[0]
    plans = []
    for other in others:
        reviewed = review.by_name.get(other.name)
        addresses = reviewed.removed_addresses() if reviewed else []
        if addresses and other.address:
            plans.append(removal_plan(addresses, other.address.state, other.address.slice))
    return plans


def _checkable_together(
    repository: Repository, roots: Iterable[DiscoveredRoot]
) -> list[list[DiscoveredRoot]]:
    """Group the roots that one request can cover, and keep their order."""
    groups = defaultdict(list)
    for root in roots:
        if root.address:
            groups[_environment_of(root), repository.servers.settings(root).token].append(root)
    return list(groups.values())


def _environment_of(root: DiscoveredRoot) -> tuple[str, str]:
    assert root.address is not None
    return root.address.server, root.address.environment
