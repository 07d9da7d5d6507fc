"""The root modules that a command selects, each with its state on the server.

`Repository` takes the roots from discovery.py, applies -only and -exclude, and queries their states
before anything runs. The rest of the run uses it to get from a state's address to its writers.
There are several if the state is divided into slices.

A state's *head* is its current version number, with a digest of its contents or of each output.

`after` is a key of a [[root]] table in .kl.toml. It lists the roots that must run before that root.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path, PurePosixPath
from types import MappingProxyType
from typing import Any, Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.values.remote_state_urls import StateRead
from pyengine.client.notices import as_warning
from pyengine.client.reporter import Reporter
from pyengine.client.roots.discovering.discovery import Discovery
from pyengine.client.roots.discovering.selection import (
    describe_uncovered,
    matches,
    require_matches,
    require_roots,
)
from pyengine.client.roots.discovering.servers import (
    Servers,
    StateHead,
    Wanted,
    own_states,
    recorded_path,
)
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.terraform import flags as terraform_flags
from pyengine.errors import KilolockError
from pyengine.settings.state_url import StateUrl
from pyengine.settings.trust import same_server
from pyengine.text.wording import listed

# The heads of the states that roots read. A head is None if kl cannot read that state.
Upstream = Mapping[StateUrl, StateHead | None]


class Repository:
    """The roots below one directory. The attributes describe the start of the run, and stay so."""

    def __init__(
        self,
        top: Path,
        started_in: Path,
        servers: Servers,
        flags: Sequence[str],
        scratch: Path,
        only: Sequence[str] = (),
        exclude: Sequence[str] = (),
        *,
        with_unswitched: bool = False,
    ) -> None:
        """Find the roots below `top`, and read their states' heads. Raises KilolockError.

        `started_in` is the shell's directory. `flags` and `scratch` are as for `Discovery`.
        """
        self.top = top
        self.started_in = started_in
        self.servers = servers
        self.invocation = servers.invocation
        self._flags = flags
        self.only, self.exclude = list(only), list(exclude)
        self.is_destroy: Final = terraform_flags.is_on(flags, "-destroy")

        discovery = Discovery(top, flags, scratch)
        unswitched = discovery.unswitched if with_unswitched else []
        if not unswitched:
            require_roots(discovery, top, for_refresh=with_unswitched)
        # For a refresh: the selected directories whose states may be mirrored, each with the
        # reason why other commands do not cover it.
        self.unswitched: Final = {
            root: discovery.uncovered[root.name] for root in unswitched if self.selects(root.name)
        }
        # All roots, selected or not.
        self.discovered: Final = tuple(discovery.roots)
        # The roots that -only and -exclude select.
        self.roots: Final = self._select(discovery, unswitched)
        self._selected = set(self.roots)
        self._errors = {root: root.error for root in self.roots if root.error}
        # Why a root cannot run. Later steps, such as `Order`, add to their own copies of this.
        self.errors: Final = MappingProxyType(self._errors)

        # A state in the default environment has a name with the prefix ws_.../env_.../ and one
        # without. This maps a server and a name to the shortest name.
        self._names: dict[tuple[str, str], str] = {}
        # For each server, a root that has credentials for it.
        self._on_server: dict[str, DiscoveredRoot] = {}
        # The head of each selected root's own state, if it could be read.
        self.heads: Final = MappingProxyType(self._read_heads())
        self._by_state: dict[str, list[DiscoveredRoot]] = defaultdict(list)
        for root, address in own_states(self.discovered):
            self._by_state[self.canonical(address).state].append(root)
        self._refuse_shared_states()

        # The heads of the states that the selected roots read.
        self.upstream: Final = MappingProxyType(self.read_upstream(self.heads))
        for address, head in self.upstream.items():
            if head:
                self._names[address.server, address.state] = head.name

        # The server groups the states of one repository under this ID.
        self.id, recorded = servers.siblings(self.heads)
        self.warnings: Final = self._find_warnings(discovery.uncovered, recorded)

    @property
    def reporter(self) -> Reporter:
        """Return the command's reporter."""
        return self.invocation.reporter

    def selects(self, name: str) -> bool:
        """Return whether -only and -exclude select a root or a directory."""
        return not matches(name, self.exclude) and (not self.only or matches(name, self.only))

    def selected_states(self, root: DiscoveredRoot) -> frozenset[str]:
        """Return the names of the selected states and slices on the server of a root."""
        assert root.address is not None
        return self._selected_by_server[root.address.server]

    @cached_property
    def _selected_by_server(self) -> dict[str, frozenset[str]]:
        found = defaultdict(set)
        for _, address in own_states(self.roots):
            own = self.canonical(address)
            found[own.server].add(str(own))
            # The record of a read does not always have the reader's slice.
            if self._selected.issuperset(self._by_state[own.state]):
                found[own.server].add(own.state)
        return {server: frozenset(names) for server, names in found.items()}

    def flags_of(self, root: DiscoveredRoot) -> list[str]:
        """Return a root's declared variables, and then the flags of the command."""
        return [*root.flags, *self._flags]

    def read_again(self, root: DiscoveredRoot) -> Checkout:
        """Return a root's files as they are now."""
        return Checkout(root.directory, self.flags_of(root))

    def canonical(self, address: StateUrl) -> StateUrl:
        """Return an address with the shortest name of its state."""
        return replace(
            address, state=self._names.get((address.server, address.state), address.state)
        )

    def writers(self, address: StateUrl | None) -> list[DiscoveredRoot]:
        """Return the selected roots that write the outputs at an address."""
        return [root for root in self.all_writers(address) if root in self._selected]

    @cached_property
    def by_path(self) -> dict[Path, list[DiscoveredRoot]]:
        """Return the roots, selected or not, that each path in `after` names."""
        found = defaultdict(list)
        for root in self.discovered:
            for path in root.paths():
                found[path].append(root)
        return found

    def declared_before(
        self, root: DiscoveredRoot, ends: Container[DiscoveredRoot] = ()
    ) -> list[DiscoveredRoot]:
        """Return the roots that `after` puts before a root, directly or through other roots.

        The search includes a root in `ends`, but does not continue beyond it.
        """
        found = [root]
        for current in found:  # the list grows during the loop
            if current is not root and current in ends:
                continue
            for path in current.after:
                for other in self.by_path[path]:
                    if other not in found:
                        found.append(other)
        return found[1:]

    def reaching(self, root: DiscoveredRoot) -> set[DiscoveredRoot]:
        """Return the roots, selected or not, that `after` or their outputs put before a root."""

        def sources(reader: DiscoveredRoot) -> Iterator[tuple[StateRead, DiscoveredRoot]]:
            for read in reader.reads:
                for writer in self.all_writers(read.address):
                    yield read, writer

        declared = {root, *self.declared_before(root)}
        return declared.union(*(other.reached_by(sources) for other in declared)) - {root}

    def looked_up_by(self, root: DiscoveredRoot) -> list[StateUrl]:
        """Return the upstream states whose objects a root's data sources could look up.

        kl can skip the plan of a root whose inputs are unchanged, and these states' versions count
        as inputs. The list is empty unless a setting allows kl to skip roots with data sources.
        """
        settings = self.servers.settings(root)
        if not (settings.skip_unedited or settings.assume_unchanged):
            return []
        found = {other.address for other in self.reaching(root)}
        found.update(read.address for read in root.reads)
        return sorted(filter(None, found), key=repr)

    def all_writers(self, address: StateUrl | None) -> list[DiscoveredRoot]:
        """Return the roots, selected or not, that write the outputs at an address.

        A server that no backend names may be an alias of one that does, so it matches all.
        """
        if address is None:
            return []
        address = self.canonical(address)
        is_known_server = address.server in self._on_server
        found = []
        for root in self._by_state.get(address.state, ()):
            assert root.address is not None
            own = self.canonical(root.address)
            if own.overlaps(address if is_known_server else replace(address, server=own.server)):
                found.append(root)
        return found

    def read_upstream(self, roots: Iterable[DiscoveredRoot]) -> Upstream:
        """Return the current output digests of the states that these roots read."""
        wanted: dict[StateUrl, Wanted] = {}
        for root in roots:
            direct = [read.address for read in root.reads if read.address]
            for address in direct + self.looked_up_by(root):
                if client := self._client_for(root, address):
                    wanted[address] = (client, address)
        heads = self.servers.heads(list(wanted.values()), outputs=True)
        found = (head if isinstance(head, StateHead) else None for head in heads)
        return dict(zip(wanted, found, strict=True))

    def _client_for(self, reader: DiscoveredRoot, address: StateUrl) -> DiscoveredRoot | None:
        """Return a root whose credentials are for the server of an address."""
        is_own = reader.address and reader.address.server == address.server
        return reader if is_own else self._on_server.get(address.server)

    def read_outputs(self, reader: DiscoveredRoot, address: StateUrl) -> dict[str, Any]:
        """Return the stored outputs of a state, or none if it is missing or on another server."""
        root = self._client_for(reader, address)
        if root is None:
            return {}
        try:
            found = self.servers.call(
                root, "stored_outputs", state=address.state, slice=address.slice
            )
        except KilolockError as exc:
            if exc.code not in ("state_not_found", "slice_not_found", "environment_not_found"):
                raise
            return {}
        return dict(found)

    def _select(
        self, discovery: Discovery, unswitched: list[DiscoveredRoot]
    ) -> tuple[DiscoveredRoot, ...]:
        """Return the selected roots. Raises if there are none, or a pattern matches nothing."""
        names = [root.name for root in (*discovery.roots, *unswitched)]
        require_matches("-only", self.only, names)
        require_matches("-exclude", self.exclude, [*names, *discovery.uncovered])

        selected = tuple(root for root in discovery.roots if self.selects(root.name))
        if not selected and not self.unswitched:
            raise KilolockError("invalid_request", "-only and -exclude leave no root module")
        return selected

    def _read_heads(self) -> dict[DiscoveredRoot, StateHead]:
        """Return the heads of the selected roots, and fill `_errors`, `_names` and `_on_server`."""
        named = self.servers.named
        for root in self.roots:
            if named and root not in self.errors and not same_server(root.url, named):
                self._errors[root] = (
                    "its backend is not on the server in KL_STATE_URL or -state-url"
                )

        found = {}
        wanted = own_states(root for root in self.roots if root not in self.errors)
        heads = self.servers.heads(wanted, outputs=False)
        for (root, address), head in zip(wanted, heads, strict=True):
            self._on_server.setdefault(address.server, root)
            if isinstance(head, StateHead):
                found[root] = head
                self._names[address.server, address.state] = head.name
            elif head.code == "forbidden":  # with outputs:read, Terraform would see no resources
                self._errors[root] = f"the token lacks state:read for {address}: {head.message}"
            else:
                self._errors[root] = head.message
        return found

    def _refuse_shared_states(self) -> None:
        """Fail the roots whose states overlap, because each would destroy the other's objects."""
        for roots in self._by_state.values():
            included = (root for root in roots if not matches(root.name, self.exclude))
            addresses = {root: self.canonical(root.address) for root in included if root.address}
            for root, own in addresses.items():
                others = []
                for other, address in addresses.items():
                    if other is not root and own.overlaps(address):
                        others.append(other.name)
                if others:
                    self._errors[root] = (
                        f"it shares the state {own.state} with {listed(others)}; give each root"
                        " module its own state or slice"
                    )

    def _find_warnings(
        self, uncovered: dict[str, str], recorded: dict[StateUrl, str]
    ) -> tuple[str, ...]:
        """Warn of directories that do not use Kilolock, and of states that have lost their root."""
        selected = {name: reason for name, reason in uncovered.items() if self.selects(name)}
        for root in self.unswitched:
            del selected[root.name]
        warnings = [*describe_uncovered(selected), *self._warn_of_lost_states(recorded)]
        if self.is_destroy and uncovered:
            warnings.append(
                f"kl has not checked whether {listed(sorted(uncovered))}, which -recursive"
                " does not cover, reads a destroyed root"
            )
        return tuple(warnings)

    def _warn_of_lost_states(self, recorded: dict[StateUrl, str]) -> list[str]:
        """Return a warning for each state that was planned below `top`, and has no root now.

        `recorded` has the directory in which each state of the repository was last planned.
        """
        present = set()
        without_address = set()
        for root in self.discovered:
            if root.address:
                present.add(self.canonical(root.address))
            else:  # an address that cannot be read now may still be the recorded one
                without_address.add(recorded_path(root.directory, self.top))

        top = recorded_path(self.top, self.top)
        warnings = []
        for address, directory in recorded.items():
            # An overlap means that the state was split into slices, or its slices were joined.
            has_root = address in present or any(map(address.overlaps, present))
            if has_root or directory in without_address:
                continue
            if PurePosixPath(directory).is_relative_to(top):
                warnings.append(_lost_state_warning(address, directory))
        return warnings


def _lost_state_warning(address: StateUrl, directory: str) -> str:
    abandon = "use kl state rm" if address.slice else f"run: kl delete {address.state}"
    return as_warning(
        f"the state {address} has no root module in this checkout; it was in {directory}. Its"
        " resources are not destroyed. To destroy them, restore the root module, and either run"
        " kl apply -destroy there, or apply it with only its backend and provider blocks. To leave"
        f" them unmanaged, {abandon}"
    )
