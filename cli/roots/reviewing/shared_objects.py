"""Connect the plans of one run by the objects that they destroy, import and create."""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from functools import cache

from cli.client import call_server
from cli.configuration.addresses import Node, node_of
from cli.configuration.statements import Statements
from cli.output import shorten
from cli.planning.links import Link, Relation, warnings
from cli.roots.effects import Effects, Identity
from cli.roots.finding.repository import Repository
from cli.roots.outcome import Outcomes, RootOutcome, Status
from cli.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError


def with_imports(
    root: DiscoveredRoot, effects: Effects, repository: Repository, outcomes: Outcomes
) -> tuple[list[Link], list[str]]:
    """Return a root's links, with one for each destroyed object that another root imports.

    Also return the roots that may import one, and have no outcome yet.
    """
    found, unplanned = list(effects.links), []
    managed = {(link.address, link.state) for link in found if link.relation is Relation.MANAGES}
    for other in repository.discovered if effects.destroyed else ():
        exposed = [own for own in effects.destroyed if _may_import(other, own.type)]
        if other is root or not exposed:
            continue
        if other not in repository.roots:
            found.append(Link(Relation.UNSEARCHED, f"the imports of {other.name} are not planned"))
            continue
        imported = _find_imported(other, outcomes.get(other), repository)
        if imported is None and other not in outcomes:
            unplanned.append(other.name)
        state = repository.heads[other].name if other in repository.heads else other.name
        for own in (each for each in exposed if (each.address, state) not in managed):
            if imported is None:
                found.append(Link(Relation.MAY_IMPORT, own.address, state))
            else:
                same = filter(own.is_same, imported)
                found += [Link(Relation.IMPORTS, own.address, state, each.address) for each in same]
    return found, unplanned


@cache
def _imports_of(root: DiscoveredRoot) -> dict[str, Node] | None:
    """Return the targets of a root's `import` blocks, or None if kl cannot parse its files."""
    if root.checkout and root.checkout.unreadable:
        return None
    return Statements(root.checkout).imports if root.checkout else {}


def _may_import(root: DiscoveredRoot, resource_type: str) -> bool:
    imports = _imports_of(root)
    return imports is None or any(target.type == resource_type for target in imports.values())


def _find_imported(
    root: DiscoveredRoot, outcome: RootOutcome | None, repository: Repository
) -> list[Identity] | None:
    """Return the objects of a root's `import` blocks, stored or planned, or None if unknown."""
    if root not in repository.heads:
        return None
    # After an earlier run has imported an object, only its ID may show that. SQL ignores short IDs.
    try:
        settings = repository.servers.settings(root)
        rows = call_server(settings, "resources_at", state=repository.heads[root].name)
    except KilolockError as exc:
        if exc.code not in ("state_not_found", "unsupported_capability"):
            return None
        rows = []
    imports = _imports_of(root)
    targets = set(imports.values()) if imports else set()
    rows = [row for row in rows if node_of(row["address"]) in targets]
    stored = [Identity.of(row["address"], row["attributes"]) for row in rows]
    is_done = imports is not None and imports.keys() <= {each.address for each in stored}
    if is_done or (outcome and outcome.status is Status.SKIPPED):
        return stored
    if outcome is None or outcome.effects is None or outcome.effects.imported is None:
        return None
    masked = outcome.masked_addresses
    planned = outcome.effects.imported
    return stored + [
        replace(each, address=masked.get(each.address, each.address)) for each in planned
    ]


def root_names(repository: Repository) -> dict[str, str]:
    """Return the root of each state that is not split into slices."""
    heads = repository.heads.items()
    return {head.name: root.name for root, head in heads if root.address and not root.address.slice}


def add_warnings(repository: Repository, outcomes: Outcomes) -> list[str]:
    """Add to each root's notices when all plans are known. Return the lines for the log."""
    names, by_state = root_names(repository), defaultdict(list)
    for root, head in repository.heads.items():
        by_state[head.name].append((root, outcomes[root]))
    suggestions, lines = dict(_suggest_moves(outcomes)), []
    for root, outcome in outcomes.items():
        if outcome.effects is None or outcome.status in (Status.STOPPED, Status.NOT_RUN):
            continue
        links = [
            replace(link, address=outcome.masked_addresses.get(link.address, link.address))
            for link in with_imports(root, outcome.effects, repository, outcomes)[0]
            if not any(_ends_use(link, outcome.effects, *other) for other in by_state[link.state])
        ]
        found = warnings(links, names)
        if root in suggestions:
            found.append(suggestions[root])
        outcome.notices[:0] = found
        if outcome.changes:  # the report prints all notices of the other roots
            lines += [f"{root.name}: {line}" for line in found]
    return lines


def _ends_use(link: Link, effects: Effects, root: DiscoveredRoot, outcome: RootOutcome) -> bool:
    """Return whether a root's plan destroys a user, or takes the identifier out of it."""
    if link.relation is not Relation.USES or not (outcome.effects and outcome.plan):
        return False
    user, checkout = node_of(link.other_address), root.checkout
    if user.kind == "data":  # a plan does not list the removal of a data source
        is_read_again = any(change.address == link.other_address for change in outcome.changes)
        return is_read_again or bool(checkout and not user.module and user not in checkout)
    name = re.split(r"[.\[]", link.attribute or "")[0]
    rewritten = outcome.effects.rewritten.get(link.other_address, {})
    used = (each for each in effects.destroyed if each.address == link.address)
    return name in rewritten and not any(each.is_in(rewritten[name]) for each in used)


def _suggest_moves(outcomes: Outcomes) -> Iterator[tuple[DiscoveredRoot, str]]:
    """Yield a suggestion where one root destroys a block that another root creates."""

    def blocks(outcome: RootOutcome, action: str) -> set[str]:
        links = outcome.effects.links if outcome.effects else []
        has_moved = {link.address for link in links if link.relation is Relation.ARRIVED}
        return {
            node_of(change.address).key
            for change in outcome.changes
            if change.changes_object and change.actions == (action,) and not change.deposed
            if change.address not in has_moved
        }

    creators = defaultdict(list)
    for root, outcome in outcomes.items():
        for key in blocks(outcome, "create"):
            creators[key].append(root)
    for root, outcome in outcomes.items():
        pairs = [
            f"{key} in {other.name}"
            for key in sorted(blocks(outcome, "delete"))
            for other in creators[key]
            if other is not root
        ]
        if pairs:
            found = f"the plan destroys what another root module creates: {shorten(pairs)}"
            yield root, f"{found}; to move an object, use a removed block and an import block"
