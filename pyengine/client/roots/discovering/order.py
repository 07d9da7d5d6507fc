"""Order the root modules, so that each runs after the roots whose outputs it reads.

The order comes from the `terraform_remote_state` blocks in the files, from the reads that the
server has recorded, and from `after` in .kl.toml.

Two cases have no exact order. Roots that read each other form a *cycle*: only `after` orders its
members, and other readers wait for all of them. A root with a state address that kl cannot evaluate
may read any state, so it runs last.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import StateRead
from pyengine.client.roots.discovering.readers import find_readers
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.servers import own_states
from pyengine.client.roots.root import DiscoveredRoot, name_roots
from pyengine.settings.state_url import StateUrl

_Graph = Mapping[DiscoveredRoot, list[DiscoveredRoot]]


class Order:
    """The order of the repository's roots, which `learn` refines during a run.

    With -destroy, the list of roots and the graphs are reversed, so that readers come first.
    """

    # For each root, the roots that it reads or names in `after`.
    edges: dict[DiscoveredRoot, list[DiscoveredRoot]]
    # For each root, the roots that must end first. Unlike `edges`, this graph has no cycles.
    follows: dict[DiscoveredRoot, list[DiscoveredRoot]]
    # For each root, all roots of its cycle of reads, or only itself.
    cycles: dict[DiscoveredRoot, tuple[DiscoveredRoot, ...]]
    # The roots that run after all others: those that may read any state, and their followers.
    runs_last: set[DiscoveredRoot]

    def __init__(self, repository: Repository) -> None:
        self._repository = repository
        self.roots = list(repository.roots)  # in running order
        # The reads in the files, and those that Terraform has shown during this run.
        self.reads = {root: list(root.reads) for root in repository.roots}
        # The reads that only the server's records show.
        self.recorded = _read_records(repository)
        self._after, invalid = _declared_order(repository)
        # Why a root cannot run: an error that the repository found, or an invalid `after`.
        self.errors = repository.errors | invalid
        if repository.is_destroy:
            self._add_readers()
        self._sort()
        if repository.is_destroy:
            self._reverse()

    def learn(self, root: DiscoveredRoot, urls: Iterable[tuple[Node, str]]) -> None:
        """Add reads that were found while a root ran, and sort again. An empty URL is unknown."""
        self.reads[root] += [StateRead(node, url or UNKNOWN) for node, url in sorted(urls)]
        self._sort()

    def is_unknown(self, root: DiscoveredRoot) -> bool:
        """Return whether a root may read any state."""
        return root.has_unknown_reads or any(read.url is UNKNOWN for read in self.reads[root])

    def sources(self, root: DiscoveredRoot) -> Iterator[tuple[StateRead, DiscoveredRoot]]:
        """Yield each read of a root with each other root that writes that state."""
        for read in (*self.reads[root], *self.recorded.get(root, ())):
            for writer in self._repository.writers(read.address):
                if writer is not root:
                    yield read, writer

    def comes_first(self, writer: DiscoveredRoot, reader: DiscoveredRoot) -> bool:
        """Return whether a root ends before its reader starts. In a cycle, that needs `after`."""
        return writer not in self.cycles[reader] or writer in self.follows[reader]

    def reaching(self, root: DiscoveredRoot) -> set[DiscoveredRoot]:
        """Return the roots that a root follows, and those whose outputs reach it through others."""
        by_files = self._repository.reaching(root)
        return {*self.follows[root], *by_files, *root.reached_by(self.sources)} - {root}

    def _add_readers(self) -> None:
        """Add every recorded read for -destroy, as stored objects may be older than the files."""
        for root in self._repository.heads:
            for reader in find_readers(root, self._repository).roots & self.reads.keys():
                # Only the order matters here, so the read names no block.
                self.recorded.setdefault(reader, []).append(StateRead(Node(""), root.url))

    def _sort(self) -> None:
        """Compute the graphs from the reads that are known now, and sort `roots`."""
        self.edges = {}
        for root in self.roots:
            writers = [writer for _, writer in self.sources(root)]
            self.edges[root] = writers + self._after[root]
        self.cycles = _find_cycles(self.edges)
        self.follows = {root: self._predecessors(root) for root in self.roots}

        self.runs_last = set()
        depth: dict[DiscoveredRoot, int] = {}  # the length of the longest chain before each root
        for root in TopologicalSorter(self.follows).static_order():
            depth[root] = max((depth[other] + 1 for other in self.follows[root]), default=0)
            if self.is_unknown(root) or not self.runs_last.isdisjoint(self.follows[root]):
                self.runs_last.add(root)

        # In place, because the scheduler holds this list.
        self.roots.sort(key=lambda root: (root in self.runs_last, depth[root]))

    def _predecessors(self, root: DiscoveredRoot) -> list[DiscoveredRoot]:
        """Return the roots that must end before a root starts."""
        before: list[DiscoveredRoot] = []
        for other in self.edges[root]:
            if other not in self.cycles[root]:
                # The outcome of a root in a cycle is final only when the whole cycle has ended.
                before += self.cycles[other]
        return list(dict.fromkeys(before + self._after[root]))

    def _reverse(self) -> None:
        self.edges, self.follows = _reversed(self.edges), _reversed(self.follows)
        self.roots.reverse()
        # The roots that may read any state are destroyed first, so now all others run last.
        if self.runs_last:
            self.runs_last = set(self.roots) - self.runs_last


def _reversed(graph: _Graph) -> dict[DiscoveredRoot, list[DiscoveredRoot]]:
    found: dict[DiscoveredRoot, list[DiscoveredRoot]] = {root: [] for root in graph}
    for root, others in graph.items():
        for other in others:
            found[other].append(root)
    return found


def _find_cycles(edges: _Graph) -> dict[DiscoveredRoot, tuple[DiscoveredRoot, ...]]:
    """Return each root's strongly connected component, by merging cycles until none is left."""
    groups: dict[DiscoveredRoot, tuple[DiscoveredRoot, ...]] = {root: (root,) for root in edges}
    while True:
        graph = defaultdict(set)
        for root, others in edges.items():
            graph[groups[root]].update({groups[other] for other in others} - {groups[root]})
        try:
            TopologicalSorter(graph).prepare()
        except CycleError as exc:
            # graphlib reports the nodes of one cycle in the exception's second argument.
            members = {root for group in exc.args[1] for root in group}
            groups |= dict.fromkeys(members, tuple(sorted(members, key=lambda root: root.name)))
        else:
            return groups


def _read_records(repository: Repository) -> dict[DiscoveredRoot, list[StateRead]]:
    """Return the recorded reads that the files can neither show nor contradict."""
    wanted = own_states(
        root
        for root in repository.heads
        if root.checkout and (root.checkout.remote or root.has_unknown_reads)
    )
    found: dict[DiscoveredRoot, list[StateRead]] = defaultdict(list)
    for (root, own), record in zip(wanted, repository.servers.recorded_reads(wanted), strict=True):
        for address, state in record.items():
            if root.hides_address_of(node := node_of(address)):
                writers = repository.writers(StateUrl(own.server, state))
                found[root] += [StateRead(node, writer.url) for writer in writers]
    return dict(found)


def _declared_order(repository: Repository) -> tuple[_Graph, dict[DiscoveredRoot, str]]:
    """Return the selected roots that `after` names for each root, and the errors in `after`."""
    errors = {}
    after: dict[DiscoveredRoot, list[DiscoveredRoot]] = {root: [] for root in repository.roots}
    for root in repository.roots:
        for path in root.after:
            if repository.by_path[path]:
                continue
            # A directory outside the top one was not searched, and may well have a root.
            is_outside_run = not path.is_relative_to(repository.top) and _exists(path)
            if not is_outside_run:
                name = os.path.relpath(path, repository.top)
                errors[root] = f'"after" in .kl.toml names {name}, which has no root module'
        # The order also holds across a root that is not selected.
        after[root] = [other for other in repository.declared_before(root, after) if other in after]

    for root, cycle in _find_cycles(after).items():
        if len(cycle) > 1:
            after[root] = []
            errors[root] = (
                f'"after" in .kl.toml forms a cycle of {name_roots(cycle)}; remove an entry'
            )
    return after, errors


def _exists(path: Path) -> bool:
    """Return whether the directory of a path such as "../app" or "../app:prod" exists."""
    return path.is_dir() or Path(str(path).rpartition(":")[0] or path).is_dir()
