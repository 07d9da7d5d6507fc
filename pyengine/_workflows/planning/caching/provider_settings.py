"""Remember the settings of providers with which a plan has refreshed their objects.

A receipt of a plan without a refresh counts for a later apply if `kl refresh` has read the block's
objects. But it may have read them at another address, or in another account. So only a plan with a
refresh *confirms* a provider's settings, and until then, each such plan reads all its objects.

Confirmed settings have marks, in two steps like the receipts of blocks. The first has the text of
the settings, and the attributes of resources that they read. The second also has the values of
their data sources, and is checked after a round.

Only the latest settings stay confirmed. Otherwise an early plan of a move would vouch for the new
address, while colleagues go on to change and refresh the objects at the old one. Colleagues often
differ in their environment, such as AWS_PROFILE, so each environment has marks of its own.

A plan that finds drift to repair confirms nothing: the state may describe the objects at the old
address, and the plan may never be applied. It only ends the confirmation of the other settings, and
its successful apply confirms the new ones. Otherwise one object that always drifts would make every
plan read all the others.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.fingerprints import with_values
from pyengine._workflows.configuration.graph import Configuration, Edge
from pyengine._workflows.planning.caching.receipts import Receipts
from pyengine._workflows.planning.preparing.root_module import RootModule
from pyengine._workflows.planning.preparing.state_client import bookkeeping
from pyengine._workflows.terraform.prior_state import PriorState


@dataclass(frozen=True)
class _Provider:
    """One provider configuration, as the blocks of one module use it."""

    digest: bytes
    # The attributes of resources and data sources that its settings read.
    reads: list[Edge]
    blocks: list[Node]

    def hash_with_data(self, state: PriorState) -> bytes | None:
        """Return the digest of the second mark, or None if the settings read no data source."""
        values = [state.digest(node, name) for node, name in self.reads if node.kind == "data"]
        return with_values(self.digest, values) if values else None


class ProviderSettings:
    """The marks of one root module's providers."""

    def __init__(self, configuration: Configuration, receipts: Receipts) -> None:
        self._configuration, self._receipts = configuration, receipts
        # The addresses of the providers whose settings this command has found unconfirmed.
        self._unconfirmed: set[str] = set()
        # The marks that the apply of the recorded plan stores, with `confirm_after_apply`.
        self.awaiting_apply: list[dict[str, Any]] = []

    @property
    def unconfirmed_blocks(self) -> set[Node]:
        """Return the blocks of the providers that a check has found unconfirmed."""
        return {node for address in self._unconfirmed for node in self._providers[address].blocks}

    def check(self) -> None:
        """Look up the first marks."""
        self._look_up({address: each.digest for address, each in self._providers.items()})

    def check_data(self, state: PriorState) -> None:
        """Look up the second marks, with the values that data sources have in a plan."""
        digests = {address: each.hash_with_data(state) for address, each in self._providers.items()}
        self._look_up({address: digest for address, digest in digests.items() if digest})

    def record(
        self, state: PriorState, refreshed: set[Node], drifted: Collection[Node], version_no: int
    ) -> None:
        """Confirm or renew settings after a plan with a refresh.

        It has read all objects of the `refreshed` blocks, and must repair the `drifted` ones.
        """
        self.check_data(state)
        # The drift may be in another module, or in a block that has no receipts.
        provider_of = self._configuration.providers.of
        moved = {provider_of(node) for node in drifted if node in self._configuration}
        marks: list[dict[str, Any]] = []
        self.awaiting_apply = []
        for address, provider in self._providers.items():
            is_new = address in self._unconfirmed
            if is_new and provider_of(provider.blocks[0]) in moved:
                # No lookup has this digest, so the mark only deletes the others.
                unusable = with_values(provider.digest, [b"unconfirmed"]).hex()
                marks.append(
                    {"address": address, "digest": unusable, "reads": [], "replaces": True}
                )
                if refreshed.issuperset(provider.blocks):
                    self.awaiting_apply += _describe_marks(address, provider, state)
            elif not is_new or refreshed.issuperset(provider.blocks):
                marks += _describe_marks(address, provider, state)
        self._receipts.store(marks, version_no, refreshed=False)

    def _look_up(self, digests: dict[str, bytes]) -> None:
        self._unconfirmed |= digests.keys() - self._receipts.find_marked(digests)

    @cached_property
    def _providers(self) -> dict[str, _Provider]:
        """Return the providers of real objects, by the address under which their marks are kept."""
        groups, environment = defaultdict(list), self._receipts.environment
        for node in self._receipts.digests:
            if node.kind == "resource" and node.type != "terraform_data":
                names = (
                    name for item in self._configuration.items(node) for name in item.providers
                )
                groups[f"provider:{node.module}:{','.join(names)}:{environment}"].append(node)

        fingerprints, providers = self._receipts.fingerprints, {}
        for address, blocks in groups.items():
            digest = with_values(fingerprints.settings(blocks[0]), [address.encode()])
            providers[address] = _Provider(digest, fingerprints.settings_reads(blocks[0]), blocks)
        return providers


def confirm_after_apply(root: RootModule, marks: Sequence[dict[str, Any]]) -> None:
    """Store the marks of `ProviderSettings.awaiting_apply`."""
    if marks:
        with bookkeeping(root.reporter, "confirm the settings of the providers"):
            version_no = root.state.read_version_no()
            root.state.call("record_receipts", version_no=version_no, receipts=marks)


def _describe_marks(
    address: str, provider: _Provider, state: PriorState
) -> Iterator[dict[str, Any]]:
    """Yield a provider's marks, in the form that kl.record_receipts takes."""
    reads = [f"{show(node)} {name}" for node, name in provider.reads if node.kind != "data"]
    for digest in filter(None, (provider.digest, provider.hash_with_data(state))):
        yield {"address": address, "digest": digest.hex(), "reads": reads, "replaces": True}
