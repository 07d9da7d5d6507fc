"""Name the secret outputs of upstream roots that only the repository can tell.

A root may compute an unmarked output from a secret that it reads or holds. The server recognizes
common copies, but not every part or encoding. That root's configuration shows more. And only the
plans of this run know which outputs are about to become secret.
"""

import re
from collections.abc import Iterator
from functools import cache, partial
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.secret_flow import SecretFlow, secret_variables
from pyengine.client.configuration.syntax.addresses import Node, is_root_output, node_of
from pyengine.client.configuration.values.remote_state_urls import StateRead
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.values.exposure import copies_arguments, read_secret_outputs
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.work import RootTask
from pyengine.errors import KilolockError
from pyengine.facts.secret_names import is_locator
from pyengine.settings.state_url import StateUrl, state_path

# Without a plan, only its type tells that a block has a sensitive result.
_SECRET_TYPE: Final = re.compile(r"password|private_key|secret_version|vault_\w*secret")


class SecretOutputs:
    """Follows secrets through the roots upstream of one reader."""

    def __init__(self, reader: RootModule, task: RootTask) -> None:
        self._reader, self._task = reader, task
        self._read_stored = cache(partial(read_secret_outputs, reader, may_be_new=True))
        self._by_root: dict[DiscoveredRoot, set[str]] = {}

    def of(self, address: StateUrl) -> set[str]:
        """Return the names of a state's outputs that may hold a secret."""
        names = set()
        for writer in self._task.repository.all_writers(address):
            if writer not in self._by_root:
                self._by_root[writer] = self._planned(writer)  # this also ends a cycle
                self._by_root[writer] |= self._passed_on(writer)
            names |= self._by_root[writer]
        return names

    def _planned(self, writer: DiscoveredRoot) -> set[str]:
        outcome = self._task.outcomes.get(writer)
        if outcome is None:
            return set()
        sensitive = {name for name, output in outcome.outputs.items() if output.is_sensitive}
        return sensitive | (outcome.outputs.keys() & outcome.secret_outputs)

    def _passed_on(self, writer: DiscoveredRoot) -> set[str]:
        if writer.checkout is None:
            return set()
        dependents = Dependents(writer.checkout)
        flow = _new_flow(dependents)
        for block, safe in _find_copies(dependents):
            flow.add_item(block, safe)
        for read in (*writer.reads, *self._hidden_reads(writer)):
            stored = self._read_stored(read.address)
            if read.address and stored is not None:
                flow.add_outputs(read.node, stored | self.of(read.address))
            else:
                flow.add_outputs(read.node, None)
        for variable in secret_variables(writer.checkout):
            flow.add_item(variable)
        return {node.name for node in flow.exposed if is_root_output(node)}

    def _hidden_reads(self, writer: DiscoveredRoot) -> Iterator[StateRead]:
        """Yield the reads that the server has recorded for modules which are not downloaded."""
        if not (writer.address and writer.checkout and writer.checkout.remote):
            return
        try:
            (row,) = self._reader.state.call_server("recorded_reads", states=[writer.address.state])
        except KilolockError as exc:
            if exc.code != "forbidden":
                raise
            return  # a token for only the outputs has the server's search
        for address, state in row["reads"].items():
            if writer.hides_address_of(block := node_of(address)):
                yield StateRead(block, writer.address.server + state_path(state))


def _new_flow(dependents: Dependents) -> SecretFlow:
    """Return a flow that trusts the identifiers of cloud objects, which the server searches."""

    def find_unrelated(block: Node, secret_arguments: set[str]) -> set[str]:
        used = {attribute for _, attribute in dependents.of(block)}
        if block.kind == "data" or block.type.startswith("local_"):
            used.discard("id")  # it may be a checksum
        return set(filter(is_locator, used)) - secret_arguments

    return SecretFlow(dependents, find_unrelated)


def _find_copies(dependents: Dependents) -> Iterator[tuple[Node, frozenset[str]]]:
    """Yield the blocks that drop the mark of a root's own secret, with their safe attributes."""
    marked = _new_flow(dependents)
    sources = _own_secrets(dependents.configuration)
    for source in sources:
        marked.add_item(source)
    for node, safe in marked.exposed.items():
        if node.is_object and copies_arguments(node) and node not in sources:
            yield node, safe


def _own_secrets(configuration: Configuration) -> set[Node]:
    blocks = {block for block in configuration.objects if _SECRET_TYPE.search(block.type)}
    variables = configuration.nodes("var")
    return blocks | {node for node in variables if configuration.fact(node, "sensitive") == "true"}
