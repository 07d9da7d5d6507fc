"""Connect the plans of one run by the objects that they destroy, import and create.

Each root's plan comes with *links* (see conflicts): the objects of other states that use or
manage an object which the plan destroys. Those rest on the stored states. The plans of the other
roots can tell more:

- Another root imports the destroyed object, which adds a link (`with_imports`).
- Another root stops using the object, so that its link needs no warning (`_without_ended_uses`).
- Another root creates a block of the same name, so a move was probably meant (`_suggest_moves`).

An apply calls `with_imports` before it changes a root. `add_warnings` does all three at the end of
a run. The server decides the first two, as for `kl check`.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.conflicts.decision import UserChange, decide_conflicts
from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.conflicts.links import Link, Relation, warnings
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.reviewing.imports import ImportSearch
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


def with_imports(
    root: DiscoveredRoot, effects: Effects, repository: Repository, outcomes: Outcomes
) -> tuple[list[Link], list[str]]:
    """Return a root's links, with one for each destroyed object that another root imports.

    Also return the roots that may import one, and have no outcome yet.
    """
    found = list(effects.links)
    if not effects.destroyed:
        return found, []

    unplanned = []
    search = ImportSearch(root, effects, repository)
    for other in repository.discovered:
        imports_nothing = repository.is_destroy and other in repository.roots
        if other is root or imports_nothing:
            continue
        links = search.links_to(other, outcomes.get(other))
        found += links
        if other not in outcomes and any(link.relation is Relation.MAY_IMPORT for link in links):
            unplanned.append(other.name)
    return found, unplanned


def root_names(repository: Repository) -> dict[str, str]:
    """Return the root of each state that is not split into slices."""
    heads = repository.heads.items()
    return {head.name: root.name for root, head in heads if root.address and not root.address.slice}


def add_warnings(repository: Repository, outcomes: Outcomes) -> list[str]:
    """Add to each root's notices when all plans are known. Return the lines for the log."""
    names = root_names(repository)
    by_state = defaultdict(list)  # a state with slices has several roots
    for root, head in repository.heads.items():
        by_state[head.name].append((root, outcomes[root]))
    suggestions = dict(_suggest_moves(outcomes))

    lines = []
    for root, outcome in outcomes.items():
        if outcome.effects is None or outcome.status in (Status.STOPPED, Status.NOT_RUN):
            continue
        links, _ = with_imports(root, outcome.effects, repository, outcomes)
        changes = list(_changes_of_users(outcome.effects, by_state, repository))
        remaining = [
            replace(link, address=outcome.masked_addresses.get(link.address, link.address))
            for link in _without_ended_uses(root, links, changes, repository)
        ]

        notices = warnings(remaining, names)
        if root in suggestions:
            notices.append(suggestions[root])
        outcome.notices[:0] = notices
        if outcome.changes:  # the report prints all notices of the roots without changes
            lines += [f"{root.name}: {notice}" for notice in notices]
    return lines


def _without_ended_uses(
    root: DiscoveredRoot, links: list[Link], changes: list[UserChange], repository: Repository
) -> list[Link]:
    """Return a root's links, except the uses that the changes of other roots end.

    A MANAGES link stays: the apply stops for as long as the other state has the object.
    """
    users = [link for link in links if link.relation is Relation.USES]
    others = [link for link in links if link.relation is not Relation.USES]
    state = repository.servers.state_of(root)
    try:
        return decide_conflicts(state.call, state.slice_name, users=users, changes=changes) + others
    except KilolockError as exc:  # the run has ended, and must still be reported
        return [*links, Link(Relation.UNSEARCHED, f"the plans cannot be compared: {exc.message}")]


def _changes_of_users(
    effects: Effects,
    by_state: Mapping[str, list[tuple[DiscoveredRoot, RootOutcome]]],
    repository: Repository,
) -> Iterator[UserChange]:
    """Yield what the run does to the users of the objects that one plan destroys."""
    for (state, address), used in _used_objects(effects).items():
        for root, outcome in by_state.get(state, ()):
            # A failed apply has made that change already, or its rerun will.
            plan_counts = outcome.plan or outcome.status is Status.FAILED
            if not (outcome.effects and plan_counts):
                continue
            if node_of(address).kind != "data":
                # A deletion counts as an update of every attribute to null.
                if new_values := outcome.effects.rewritten.get(address):
                    yield UserChange(state, address, "update", _mentions(new_values, used))
            elif _removes_lookup(root, address, is_destroy=repository.is_destroy):
                yield UserChange(state, address, "delete")
            elif any(change.address == address for change in outcome.changes):
                yield UserChange(state, address, "read")


def _used_objects(effects: Effects) -> dict[tuple[str, str], list[Excerpt]]:
    """Return the destroyed objects by the state and the address of each of their users."""
    destroyed = defaultdict(list)  # an address may also have deposed objects
    for excerpt in effects.destroyed:
        destroyed[excerpt.address].append(excerpt)
    used_by: dict[tuple[str, str], list[Excerpt]] = defaultdict(list)
    for link in effects.links:
        if link.relation is Relation.USES:
            used_by[link.state, link.other_address] += destroyed[link.address]
    return used_by


def _mentions(values: Mapping[str, object], used: list[Excerpt]) -> dict[str, list[str]]:
    """Return for each attribute the addresses of the objects that its value names."""
    return {
        name: [excerpt.address for excerpt in used if excerpt.is_in(value)]
        for name, value in values.items()
    }


def _removes_lookup(root: DiscoveredRoot, address: str, *, is_destroy: bool) -> bool:
    """Return whether a root removes a data source. No plan lists that, so its files must tell."""
    block = node_of(address)
    checkout = root.checkout
    if is_destroy:  # the data source goes, unless it belongs to another slice of that state
        has_whole_state = bool(root.address and not root.address.slice)
        return has_whole_state or block in (checkout or ())
    return bool(checkout and not block.module and block not in checkout)


def _suggest_moves(outcomes: Outcomes) -> Iterator[tuple[DiscoveredRoot, str]]:
    """Yield a suggestion where one root destroys a block that another root creates."""
    creators = defaultdict(list)
    for root, outcome in outcomes.items():
        for block in _blocks_with("create", outcome):
            creators[block].append(root)

    for root, outcome in outcomes.items():
        pairs = []
        for block in sorted(_blocks_with("delete", outcome)):
            pairs += [f"{block} in {other.name}" for other in creators[block] if other is not root]
        if pairs:
            found = f"the plan destroys what another root module creates: {listed(pairs)}"
            yield root, f"{found}; to move an object, use a removed block and an import block"


def _blocks_with(action: str, outcome: RootOutcome) -> set[str]:
    """Return TYPE.NAME of the blocks in which an object has only this action."""
    links = outcome.effects.links if outcome.effects else []
    # An object that `kl state mv` has moved here has its own warning.
    moved_here = {link.address for link in links if link.relation is Relation.ARRIVED}
    blocks = set()
    for change in outcome.changes:
        is_current_object = change.changes_object and not change.deposed
        if is_current_object and change.actions == (action,) and change.address not in moved_here:
            blocks.add(node_of(change.address).key)
    return blocks
