"""Find out how the plans of earlier root modules affect the outputs that a root reads.

A plan stores nothing, so Terraform would give a reader the old outputs of the writer. decisions.py
therefore has two questions. Does a writer plan a new value? Then the reader needs a preview. Is a
value uncertain, as after a failed plan? Then the reader is incomplete.
"""

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.values.remote_state_urls import StateRead
from pyengine.client.roots.discovering.order import Order
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, RootOutcome
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.work import PreviewSource


def find_preview_sources(
    root: DiscoveredRoot, repository: Repository, order: Order, outcomes: Outcomes
) -> dict[str, PreviewSource]:
    """Return by URL the states whose planned outputs a root reads, or may read.

    A state with slices can have several writers. If no read is certain and a preview is impossible,
    the root is planned on the stored outputs instead.
    """
    # A read that only the server has recorded may be out of date. An address that kl cannot
    # evaluate may name any root that has ended.
    possible = list(order.recorded.get(root, ()))
    if order.is_unknown(root):
        possible += [StateRead(Node(""), other.url) for other in outcomes if other.address]

    found = {}
    # A certain read comes last, and replaces a possible one of the same state.
    for reads, is_certain in ((possible, False), (order.reads[root], True)):
        for read in reads:
            ended = [writer for writer in repository.writers(read.address) if writer in outcomes]
            writers = [writer for writer in ended if order.comes_first(writer, root)]
            is_changing = any(
                changes_read(writer, outcomes[writer], read, repository) for writer in writers
            )
            if read.address and is_changing:
                found[read.url] = PreviewSource(read.address, writers, is_certain)
    return found


def find_uncertain_writers(
    root: DiscoveredRoot, order: Order, outcomes: Outcomes
) -> list[DiscoveredRoot]:
    """Return the unfinished roots from which a root reads an output that may still change.

    An *unfinished* root has ended, but as failed, stopped, incomplete or not run.
    """
    uncertain = set()
    for read, writer in order.sources(root):
        if order.comes_first(writer, root) and outcomes[writer].is_uncertain(read.outputs):
            uncertain.add(writer)
    return [writer for writer in order.follows[root] if writer in uncertain]


def changes_read(
    writer: DiscoveredRoot, outcome: RootOutcome, read: StateRead, repository: Repository
) -> bool:
    """Return whether a root's plan creates its state, or changes an output that a read uses."""
    if outcome.changes and not repository.heads[writer].version_no:
        return True
    return any(read.outputs is None or name in read.outputs for name in outcome.outputs)
