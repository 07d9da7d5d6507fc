"""The guard of `-recursive -destroy`: no root is destroyed while another root still needs it.

A root is needed by its readers; by the roots that name it in `after` in .kl.toml; and by roots
whose data sources look up its objects.

With -destroy the order is reversed, so `order.follows[root]` has the roots that are destroyed
before `root`. Those are no reason to stop, and neither is a root whose state is already empty. The
`name_` functions return the reason to stop, or None.
"""

from collections.abc import Iterable, Iterator

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.conflicts.links import OVERRIDE, Link, Relation
from pyengine.client.notices import as_warning
from pyengine.client.planning.preparing.runs import ERRORED
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.readers import find_readers, is_empty
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.reviewing.lookups import find_affected
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.text.wording import listed


def skip_if_empty(root: DiscoveredRoot, repository: Repository) -> RootOutcome | None:
    """Return the outcome of a root that has nothing to destroy, or None if it must be planned.

    A plan of an empty root could fail, because the outputs that it reads may be gone.
    """
    if (root.directory / ERRORED).exists():  # it has objects that the state lacks
        return None
    if not repository.heads[root].version_no:
        return RootOutcome(Status.UNCHANGED, notices=["no state exists, so nothing is destroyed"])
    return RootOutcome(Status.UNCHANGED) if _is_destroyed(root, repository) else None


def name_remaining_readers(
    root: DiscoveredRoot, repository: Repository, order: Order, *, is_plan: bool = False
) -> str | None:
    """Return why a root must not be destroyed. A reader with an empty state does not count."""
    readers = find_readers(root, repository)
    not_destroyed_first = readers.roots.difference(order.follows[root])
    remaining = {other for other in not_destroyed_first if not _is_destroyed(other, repository)}
    states = sorted(str(state) for state in readers.states if not is_empty(repository, root, state))

    reasons = []
    if names := name_roots(remaining.difference(repository.roots)):
        reasons.append(f"it is read by {names}, which this run does not select")
    if names := name_roots(remaining.intersection(repository.roots)):
        reasons.append(f"it is read by {names}, which cannot be destroyed first")
    if names := name_roots(_unselected_followers(root, repository) - remaining):
        reasons.append(f'it is in the "after" of {names}, which this run does not select')
    if states:
        reasons.append(f"it is read by the state {listed(states)}, which has no root module here")
    if readers.has_hidden:
        reason = "it is read by a state that this token may not view"
        # Each root may have its own token, so the hidden reader can be a root of this run.
        if is_plan and order.follows[root]:
            reason += ", unless this run destroys that state first"
        reasons.append(reason)
    if readers.error:
        reasons.append(f"its readers cannot be listed: {readers.error}")
    return f"{'; '.join(reasons)}. To destroy it anyway, apply with {OVERRIDE}" if reasons else None


def name_lookups(links: Iterable[Link], repository: Repository) -> str | None:
    """Return why -destroy stops, if a data source outside this run has found a destroyed object."""
    if not repository.is_destroy:
        return None
    states = set()
    for link in links:
        if link.relation is Relation.USES and node_of(link.other_address).kind == "data":
            states.add(link.state)
    # A link names only a state, so a lookup in an unselected slice of a selected state is missed.
    states -= {head.name for head in repository.heads.values()}
    if not states:
        return None
    return (
        f"its objects are looked up by the state {listed(sorted(states))}, which this run does not"
        f" select. To destroy it anyway, apply with {OVERRIDE}"
    )


def warn_of_lookups(order: Order, outcomes: Outcomes, *, refreshes: bool) -> Iterator[str]:
    """Yield advice for the roots whose data sources need objects of other destroyed roots."""
    for root, outcome in outcomes.items():
        if outcome.failed_lookups and refreshes:
            yield (
                f"if the objects that {root.name} looks up are already destroyed, add"
                " -refresh=false"
            )
        if outcome.status is not Status.CHANGED:  # after an apply, the order no longer matters
            continue
        looked_up = [other for other in outcomes if find_affected(outcome, outcomes[other])]
        unordered = [other for other in looked_up if not _waits_for(other, root, order)]
        if names := name_roots(unordered):
            yield as_warning(
                f"{root.name} looks up objects of {names}, which may be destroyed before it;"
                f' name that root in the "after" of {root.name} in .kl.toml'
            )


def _waits_for(root: DiscoveredRoot, first: DiscoveredRoot, order: Order) -> bool:
    """Return whether `root` is destroyed only after `first`, or is that root itself."""
    earlier = [root]
    for current in earlier:  # the list grows until it has all roots that end before `root`
        earlier += [other for other in order.follows[current] if other not in earlier]
    return first in earlier


def _unselected_followers(root: DiscoveredRoot, repository: Repository) -> set[DiscoveredRoot]:
    """Return the roots outside this run that name `root` in `after`, and are not destroyed."""
    found = set()
    for other in set(repository.discovered).difference(repository.roots):
        follows_root = any(root in repository.by_path[path] for path in other.after)
        if follows_root and not _is_destroyed(other, repository):
            found.add(other)
    return found


def _is_destroyed(root: DiscoveredRoot, repository: Repository) -> bool:
    """Return whether a root's state is empty, and no errored.tfstate may have further objects."""
    if (root.directory / ERRORED).exists():
        return False
    return bool(root.address and is_empty(repository, root, root.address))
