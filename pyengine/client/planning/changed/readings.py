"""Remember which instances of keyed blocks providers have read, and what earlier plans have seen.

A block's receipt ends with any edit of the data file behind its `for_each`. To refresh only some of
its instances, a plan needs three records that outlast such an edit:

- A *reading* says that a plan has refreshed one instance since its last write.
  sql/functions/plans/unread_objects.sql has that rule.
- A mark of the block's own text says that this text is no new edit.
- A mark of all its inputs says that a plan has refreshed the block with them, even if that plan had
  changes, and so left no receipt.

The first two hold for one text of the block and of its provider's settings, and for the values that
those settings read. With another address from a data source, the provider reads other objects.
"""

from collections import defaultdict
from collections.abc import Iterable
from itertools import islice
from typing import Final

from pyengine.client.configuration.files.fingerprints import with_values
from pyengine.client.configuration.graph.units import is_keyed
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.changed.outline import Outline
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.prior_state import PriorState

_BATCH: Final = 20_000  # addresses in one request


class Readings:
    """The records of one root module's keyed blocks."""

    def __init__(
        self, root: RootModule, receipts: Receipts, state: PriorState | None = None
    ) -> None:
        """Open the records. `state` is a plan's, and has the values that providers' settings read.

        Without it, the blocks of such providers have no readings.
        """
        self._root, self._receipts, self._state = root, receipts, state

    def keyed(self, nodes: Iterable[Node]) -> list[Node]:
        """Return the blocks that have such records. A volatile one is always refreshed whole."""
        configuration, digests = self._root.configuration, self._receipts.digests
        return sorted(node for node in nodes if node in digests and is_keyed(configuration, node))

    def unread(self, blocks: Iterable[Node]) -> list[str]:
        """Return the unread instances of some keyed blocks."""
        keyed = self.keyed(blocks)
        if not keyed:
            return []
        texts = [self._text(node).hex() for node in keyed]
        return list(
            self._root.state.call("unread_objects", blocks=list(map(show, keyed)), texts=texts)
        )

    def find_missing(self, outline: Outline) -> dict[Node, PlanCause]:
        """Return the blocks without a receipt, except those that were read instance by instance."""
        missing = self._receipts.missing()
        blocks = self.keyed(node for node in missing if missing[node].reason is Reason.UNREAD)
        unread = self.unread(blocks)
        # A plan without a refresh must not take the place of the one that follows an edit.
        edited = self.with_new_inputs(blocks)
        for node in set(blocks) - set(map(node_of, unread)) - edited:
            del missing[node]
        return missing | {
            node: PlanCause(Reason.INPUT) for node in edited if outline.is_large(node)
        }

    def with_new_text(self, blocks: Iterable[Node]) -> set[Node]:
        """Return the keyed blocks whose own text or provider settings may have been edited."""
        marks = {node: self._text(node) for node in self.keyed(blocks)}
        return marks.keys() - self._receipts.find_marked(marks)

    def with_edited_text(self, blocks: Iterable[Node]) -> set[Node]:
        """Like `with_new_text`, but omit the blocks that only a plan's values can tell about."""
        reads_values = self._receipts.fingerprints.settings_reads
        return self.with_new_text(node for node in self.keyed(blocks) if not reads_values(node))

    def with_new_settings(self, blocks: Iterable[Node]) -> set[Node]:
        """Return the keyed blocks whose provider's settings read values that may be new."""
        reads_values = self._receipts.fingerprints.settings_reads
        return self.with_new_text(filter(reads_values, self.keyed(blocks)))

    def with_new_inputs(self, blocks: Iterable[Node]) -> set[Node]:
        """Return the keyed blocks that no plan has refreshed with their current inputs."""
        marks = {node: self._inputs(node) for node in self.keyed(blocks)}
        return marks.keys() - self._receipts.find_marked(marks)

    def mark(self, texts: Iterable[Node], inputs: Iterable[Node], version_no: int) -> None:
        """Store the marks of the texts of some blocks, and those of the inputs of others."""
        marks = [(node, self._text(node)) for node in self.keyed(texts)]
        marks += [(node, self._inputs(node)) for node in self.keyed(inputs)]
        self._receipts.mark(marks, version_no)

    def record(self, instances: Iterable[str], version_no: int) -> None:
        """Store the readings of a plan that has seen `version_no`, or a later version."""
        # The server never asks for a reading of an object that exists only in the state.
        real = (
            each for each in instances if "[" in each and node_of(each).type != "terraform_data"
        )
        while batch := list(islice(real, _BATCH)):
            by_block = defaultdict(list)
            for address in batch:
                by_block[node_of(address)].append(address)
            readings = [
                {"text": self._text(node).hex(), "addresses": by_block[node]}
                for node in self.keyed(by_block)
            ]
            self._root.state.call("record_readings", version_no=version_no, readings=readings)

    def _text(self, node: Node) -> bytes:
        text = self._receipts.fingerprints.own_text(node)
        reads = self._receipts.fingerprints.settings_reads(node)
        if self._state is None or not reads:
            return text
        return with_values(text, [self._state.digest(*read) for read in reads])

    def _inputs(self, node: Node) -> bytes:
        return with_values(self._receipts.digests[node], [b"refreshed"])
