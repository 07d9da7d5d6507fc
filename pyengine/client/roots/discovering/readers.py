"""For -destroy, find the readers of a root module, which must be destroyed before it.

A reader may also be a state without a root in this repository. The files show the readers in this
checkout. The server's records add those of other repositories, addresses that kl cannot evaluate,
and reads whose removal is not applied yet.
"""

from dataclasses import dataclass, field

from pyengine.client.configuration.syntax.addresses import node_of
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.errors import KilolockError
from pyengine.settings.state_url import StateUrl


@dataclass
class StateReaders:
    """The readers of one root."""

    # The roots of this checkout, selected or not.
    roots: set[DiscoveredRoot] = field(default_factory=set)
    # The reading states that have no root here.
    states: set[StateUrl] = field(default_factory=set)
    # A state that the token may not view reads the root, and is not empty.
    has_hidden: bool = False
    # Why the server's records could not be read.
    error: str | None = None


def find_readers(root: DiscoveredRoot, repository: Repository) -> StateReaders:
    """Return the readers of a selected root that has a state address."""
    assert root.address is not None
    own = repository.canonical(root.address)
    found = StateReaders()

    # The roots whose files read the state, though perhaps another slice of it.
    naming_the_state = set()
    for other in repository.discovered:
        for address in filter(None, (read.address for read in other.reads)):
            if repository.canonical(address).state == own.state:
                naming_the_state.add(other)
                if root in repository.all_writers(address):
                    found.roots.add(other)

    try:
        rows = repository.servers.call(root, "output_consumers", state=own.state)
        found.has_hidden = repository.servers.call(root, "has_hidden_readers", state=own.state)
    except KilolockError as exc:
        rows = []
        if exc.code != "state_not_found":
            found.error = exc.message

    for row in rows:
        reader = StateUrl(own.server, row["state"], row["slice"] or "")
        candidates = repository.all_writers(reader)
        if not candidates:
            found.states.add(reader)
        # A record does not say which slice is read, so the files count if they name the state.
        elif not own.slice or naming_the_state.isdisjoint(candidates):
            found.roots.update(candidates)
    found.roots.discard(root)
    return found


def is_empty(repository: Repository, root: DiscoveredRoot, address: StateUrl) -> bool:
    """Return whether a state or slice is known to have neither a managed object nor an output.

    The request has the credentials of `root`.
    """
    arguments = {"state": address.state, "slice": address.slice}
    try:
        outline = repository.servers.call(root, "state_outline", **arguments)
        if not outline["version_no"]:
            return True
        if outline["outputs"]:
            return False
        rows = repository.servers.call(root, "list_resources", **arguments)
    except KilolockError:  # for example, the state is encrypted, or the token cannot read it
        return False
    return all(node_of(row["address"]).kind == "data" for row in rows)
