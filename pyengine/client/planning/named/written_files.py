"""Find the blocks that read a file which a plan writes.

For example, `data.archive_file` writes a ZIP file during the plan, and a resource hashes that path
with `filebase64sha256`. No reference links the two, so a plan with `-f` or `-target` would overlook
the resource. strategy.py treats such readers as dependents: it reports them, or plans them too with
-with-dependents.
"""

from pathlib import Path

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.expressions import ANY
from pyengine.client.configuration.values.data_files import literal_path, matches
from pyengine.client.configuration.values.named_files import content_digest
from pyengine.client.terraform.prior_state import PriorState


class WrittenFiles:
    """The files that file functions read, with their digests from before Terraform's first plan."""

    def __init__(self, configuration: Configuration) -> None:
        self._configuration = configuration
        # The item and the path pattern of each call of a file function.
        self._reads: list[tuple[Node, str]] = []
        for module in configuration.modules:
            for file in configuration.module(module).files:
                self._reads += [(Node(module, key), pattern) for key, pattern in file.read_files]
        # The items that read each file whose path is not computed.
        self._literal: dict[Path, list[Node]] = {}
        for node, pattern in self._reads:
            if ANY not in pattern:
                path = literal_path(configuration, node.module, pattern)
                self._literal.setdefault(path, []).append(node)
        self._before = {path: content_digest(path) for path in self._literal}

    def users(self, planned: set[Node], state: PriorState) -> set[Node]:
        """Return the items that read a file with new content, or that may read a new archive."""
        found: set[Node] = set()
        for path, nodes in self._literal.items():
            if content_digest(path) != self._before[path]:
                found.update(nodes)
        # An earlier plan may have written the archive already. The state still has its old hash.
        configuration = self._configuration
        for source in planned:
            # `refreshed` is empty unless the new values differ from the stored ones.
            if source.key.startswith("data.archive_file.") and state.refreshed(source):
                for values in state.values(source):
                    path = literal_path(configuration, "", values["output_path"])
                    found.update(
                        node
                        for node, pattern in self._reads
                        if matches(configuration, node.module, pattern, path)
                    )
        return found
