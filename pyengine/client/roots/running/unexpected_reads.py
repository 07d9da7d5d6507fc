"""Detect that a root module has started before a root whose outputs it reads.

kl orders the roots before `init`, so it can miss a `terraform_remote_state` block in a downloaded
module, or one with a computed address. A root's process therefore checks the reads after `init`,
and again after the plan. If the writer of such a state should have come first, the process ends
without applying. progress.py then corrects the order, and the root runs again.
"""

from collections.abc import Container
from dataclasses import dataclass

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.evaluation import UNKNOWN
from pyengine.client.configuration.values.remote_state_urls import find_reads
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, Status
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.settings.state_url import StateUrl


class TooEarlyError(Exception):
    """The root has started before another root whose outputs it may read."""

    def __init__(self, reads: set[tuple[Node, str]]) -> None:
        super().__init__()
        # The remote state blocks, each with its unexpected URL. An unknown URL is empty.
        self.reads = reads


@dataclass(frozen=True)
class ReadCheck:
    """Compares the states that a root turns out to read with its position in the order."""

    root: DiscoveredRoot
    repository: Repository
    order: Order
    # The outcomes of the roots that had ended when this one started.
    outcomes: Outcomes
    # The URLs of the states for which the root gets the planned outputs instead of the stored ones.
    previewed_urls: Container[str]

    def check_downloads(self, module: RootModule) -> None:
        """Check the reads in the modules that `init` has downloaded. Raises TooEarlyError."""
        checkout = self.root.checkout
        if not (checkout and checkout.remote):
            return
        reads = find_reads(module.configuration, checkout.variables)
        self.check_urls({(read.node, read.url) for read in reads if read.address})

        # A root with an address that kl cannot evaluate must run after all others.
        unknown = {(read.node, "") for read in reads if read.url is UNKNOWN}
        if unknown and not self.order.is_unknown(self.root):
            raise TooEarlyError(unknown)

    def check_urls(self, reads: set[tuple[Node, str]]) -> None:
        """Raise TooEarlyError if an unexpected one of these reads may have seen old outputs."""
        expected = {(read.node, read.url) for read in self.order.reads[self.root]}
        too_early = set()
        for node, url in reads - expected:
            for writer in self.repository.writers(StateUrl.parse(url)):
                if writer is not self.root and not self._has_seen_result(writer, url):
                    too_early.add((node, url))
        if too_early:
            raise TooEarlyError(too_early)

    def _has_seen_result(self, writer: DiscoveredRoot, url: str) -> bool:
        """Return whether running the root again after the writer would make no difference."""
        outcome = self.outcomes.get(writer)
        if outcome is None or outcome.status.is_unfinished:
            return False

        # Changes that are only planned are not in the state, so only a preview sees them.
        is_seen = outcome.status is not Status.CHANGED or url in self.previewed_urls
        if writer in self.order.follows[self.root]:
            return is_seen or not outcome.outputs
        # The root has not waited for this writer. In a cycle, its outcome can still change.
        is_final = len(self.order.cycles[writer]) == 1
        return is_final and is_seen
