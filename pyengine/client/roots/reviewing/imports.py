"""Find the objects that one root destroys and another root imports.

That happens when a user moves a resource to another root with an `import` block, but forgets the
`removed` block in the old root. Both plans look right, and the apply destroys the real object.
shared_objects.py runs this search for each other root:

1. Keep the destroyed objects whose types match the other root's `import` blocks.
2. Find the objects of those blocks, in the other root's state and plan. If they are unknown, each
   object of step 1 gets a MAY_IMPORT link.
3. Have the server compare the two lists (sql/functions/references/plan_conflicts.sql). Each match
   gets an IMPORTS link.

Both kinds of link stop an unattended apply, as UNKNOWN does. UNSEARCHED only causes a notice.
"""

import secrets
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

from pyengine.client.configuration.cutting.cut import find_encryption
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.conflicts.decision import decide_conflicts
from pyengine.client.conflicts.excerpts import Excerpt
from pyengine.client.conflicts.links import Link, Relation
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.reviewing.effects import Effects
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError


@dataclass(frozen=True)
class ImportSearch:
    """Compares the objects that `root` destroys with the imports of other roots."""

    root: DiscoveredRoot
    # The effects of the plan of `root`.
    effects: Effects
    repository: Repository

    def links_to(self, other: DiscoveredRoot, outcome: RootOutcome | None) -> list[Link]:
        """Return a link for each destroyed object that another root imports, or may import."""
        try:
            return self._search(other, outcome)
        except KilolockError as exc:
            cause = f"the imports of {other.name} cannot be compared: {exc.message}"
            return [Link(Relation.UNKNOWN, cause)]

    def _search(self, other: DiscoveredRoot, outcome: RootOutcome | None) -> list[Link]:
        repository = self.repository
        state = repository.heads[other].name if other in repository.heads else other.name
        # An object that the other state is known to manage has its warning already.
        already_linked = {
            link.address
            for link in self.effects.links
            if link.relation is Relation.MANAGES and link.state == state
        }
        matching = self._of_types_in(other, outcome)
        candidates = [own for own in matching if own.address not in already_linked]
        if not candidates:
            return []

        if other not in repository.roots:
            return [Link(Relation.UNSEARCHED, f"the imports of {other.name} are not planned")]
        imported = _find_imported(other, outcome, repository)
        if imported is None:
            return [Link(Relation.MAY_IMPORT, own.address, state) for own in candidates]

        # The server must not learn the values of an encrypted state. Digests can still be equal.
        if _is_encrypted(self.root) or _is_encrypted(other):
            key = secrets.token_bytes()
            candidates = [excerpt.concealed(key) for excerpt in candidates]
            imported = [excerpt.concealed(key) for excerpt in imported]
        return decide_conflicts(
            self._call,
            self._state.slice_name,
            destroyed=candidates,
            imported=[(state, excerpt) for excerpt in imported],
        )

    def _of_types_in(self, other: DiscoveredRoot, outcome: RootOutcome | None) -> list[Excerpt]:
        """Return the destroyed objects that the types of a root's `import` blocks can manage."""
        destroyed = self.effects.destroyed
        if _imports_of(other) is None:
            return destroyed
        types = sorted({excerpt.type for excerpt in destroyed})
        imported_types = _imported_types(other, outcome)
        if not imported_types:
            return []
        pairs = self._call(
            "same_objects",
            objects=[{"type": name} for name in types],
            others=[{"type": name} for name in imported_types],
            slice=self._state.slice_name,
        )
        matching = {types[pair["object_no"] - 1] for pair in pairs}
        return [excerpt for excerpt in destroyed if excerpt.type in matching]

    @property
    def _state(self) -> StateClient:
        return self.repository.servers.state_of(self.root)

    def _call(self, function: str, **arguments: object) -> list[dict[str, Any]]:
        """Request a comparison with the credentials of `root`."""
        try:
            return list(self._state.call(function, **arguments))
        except KilolockError as exc:
            if exc.code != "state_not_found":
                raise
            return []  # a new root destroys only objects that it imports, which has its own guard


def _is_encrypted(root: DiscoveredRoot) -> bool:
    return bool(root.checkout and find_encryption(root.checkout))


def _imported_types(root: DiscoveredRoot, outcome: RootOutcome | None) -> set[str]:
    """Return the types that a root imports. Only its plan shows those of downloaded modules."""
    types = {target.type for target in (_imports_of(root) or {}).values()}
    return types | {excerpt.type for excerpt in _planned_imports(outcome) or ()}


def _planned_imports(outcome: RootOutcome | None) -> list[Excerpt] | None:
    """Return the objects that a root's plan imports, or None if they are unknown."""
    return outcome.effects.imported if outcome and outcome.effects else None


@cache
def _imports_of(root: DiscoveredRoot) -> dict[str, Node] | None:
    """Return the targets of a root's `import` blocks, or None if kl cannot parse its files."""
    if root.checkout and root.checkout.unreadable:
        return None
    return Statements(root.checkout).imports if root.checkout else {}


def _find_imported(
    root: DiscoveredRoot, outcome: RootOutcome | None, repository: Repository
) -> list[Excerpt] | None:
    """Return the objects of a root's `import` blocks, stored or planned, or None if unknown."""
    if root not in repository.heads:
        return None

    # An earlier run may have made the import, so that no plan shows it. The server's search for
    # states that manage the same object can miss it, too, because that search ignores short IDs.
    try:
        rows = repository.servers.call(root, "resources_at", state=repository.heads[root].name)
    except KilolockError as exc:
        if exc.code not in ("state_not_found", "unsupported_capability"):
            return None
        rows = []

    imports = _imports_of(root)
    targets = set(imports.values()) if imports else set()
    rows = [row for row in rows if node_of(row["address"]) in targets]
    stored = [Excerpt.of(row["address"], row["attributes"]) for row in rows]
    stored_addresses = {excerpt.address for excerpt in stored}
    are_all_stored = imports is not None and imports.keys() <= stored_addresses
    planned = _planned_imports(outcome)
    if outcome is None or planned is None:
        is_skipped = outcome is not None and outcome.status is Status.SKIPPED
        return stored if are_all_stored or is_skipped else None

    masked = outcome.masked_addresses
    return stored + [
        replace(excerpt, address=masked.get(excerpt.address, excerpt.address))
        for excerpt in planned
    ]
