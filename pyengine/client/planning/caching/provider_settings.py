"""Remember the settings of providers with which a plan has refreshed their objects.

A receipt of a plan without a refresh counts for a later apply if `kl refresh` has read the block's
objects. But it may have read them at another address, or in another account. So only a plan with a
refresh *confirms* a provider's settings, and until then, each such plan reads all its objects.

Settings have marks, in two steps like the receipts of blocks. The first has the text of the
settings, and the attributes of resources that they read. The second also has the values of their
data sources, and is checked after a round.

A confirmation holds for one version of the state (sql/functions/plans/confirm_settings.sql), since
colleagues may go on to change the objects at another address. The next plan reads the objects that
have changed, and confirms the settings again.

A plan in which those objects differ from the state confirms nothing, because it may never be
applied. Its successful apply does. Otherwise one object that always drifts would make every plan
read all the others.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from msgspec import Struct

from pyengine.client.configuration.files.fingerprints import with_values
from pyengine.client.configuration.graph.dependencies import Edge
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.planning.caching.drift import Drift, sources_among
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.caching.receipts import Receipts
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.state_client import bookkeeping
from pyengine.client.terraform.prior_state import PriorState


class Confirmation(Struct, frozen=True):
    """The marks that a plan or its apply confirms, with the version that was planned."""

    digests: list[str]
    version_no: int

    def store(self, root: RootModule, apply_id: str | None = None) -> None:
        """Confirm the marks, also for the writes of the plan's apply if there was one."""
        if not self.digests:
            return
        with bookkeeping(root.reporter, "confirm the settings of the providers"):
            root.state.call(
                "confirm_settings",
                digests=self.digests,
                version_no=self.version_no,
                apply_id=apply_id,
            )


@dataclass(frozen=True)
class Refreshed:
    """What a plan with a refresh has read, and what it has found."""

    # The version before the plan.
    version_no: int
    # The blocks of which it has read all objects.
    blocks: set[Node]
    # The addresses of all objects that it has read.
    instances: set[str]
    # The blocks with drift in an argument, or with other drift that leads to a change.
    differing: set[Node]
    # For each block, the attributes that it changes.
    changes: Drift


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

    def __init__(self, root: RootModule, receipts: Receipts) -> None:
        self._root, self._receipts = root, receipts
        # The addresses of the providers whose settings this command has found unconfirmed.
        self._unconfirmed: set[str] = set()
        # For each other provider, its objects that have changed since the confirmation.
        self._changed: dict[str, set[str]] = defaultdict(set)
        # Those two are complete up to this version.
        self._checked_no = 0
        # What the apply of the recorded plan confirms.
        self.after_apply: Confirmation | None = None

    @property
    def unconfirmed_blocks(self) -> set[Node]:
        """Return the blocks of the providers that a check has found unconfirmed."""
        return {node for address in self._unconfirmed for node in self._providers[address].blocks}

    @property
    def changed_objects(self) -> set[str]:
        """Return the objects that a check has found to be newer than their confirmation."""
        return set().union(*self._changed.values())

    @property
    def causes(self) -> dict[Node, PlanCause]:
        """Return the blocks that a plan with a refresh must include, after the checks so far."""
        blocks = self.unconfirmed_blocks.union(map(node_of, self.changed_objects))
        return dict.fromkeys(blocks, PlanCause(Reason.SETTINGS))

    def check(self, version_no: int) -> None:
        """Look up the first marks. The state is at `version_no`, or at a later version."""
        self._look_up({address: each.digest for address, each in self._providers.items()})
        self._checked_no = version_no

    def check_data(self, state: PriorState) -> None:
        """Look up the second marks, with the values that data sources have in a plan."""
        digests = {address: each.hash_with_data(state) for address, each in self._providers.items()}
        self._look_up({address: digest for address, digest in digests.items() if digest})

    def record(self, state: PriorState, refreshed: Refreshed, version_no: int) -> None:
        """Renew the marks after a plan with a refresh, and confirm those that it has earned.

        `version_no` is the current version, and `state` has the values of the data sources.
        """
        self.check_data(state)
        # The drift may be in another module, or in a block that has no receipts.
        configuration = self._root.configuration
        provider_of = configuration.providers.of
        differing = {provider_of(node) for node in refreshed.differing if node in configuration}

        renewed: list[dict[str, Any]] = []
        now: list[str] = []
        after_apply: list[str] = []
        for address, provider in self._providers.items():
            is_new = address in self._unconfirmed
            if is_new:
                has_read = refreshed.blocks.issuperset(provider.blocks)
                differs = provider_of(provider.blocks[0]) in differing
            else:
                has_read = self._changed[address] <= refreshed.instances
                differs = not refreshed.differing.isdisjoint(map(node_of, self._changed[address]))
            if sources_among(provider.reads, refreshed.changes):
                has_read = False  # the marks have the stored values, and the plan has used others
            agrees = has_read and not differs

            marks = list(_describe_marks(address, provider, state))
            renewed += marks
            if has_read:
                after_apply += [mark["digest"] for mark in marks]
            if agrees and (is_new or self._changed[address]):
                now += [mark["digest"] for mark in marks]

        self._receipts.store(renewed, version_no, refreshed=False)
        seen_no = min(refreshed.version_no, self._checked_no)
        Confirmation(now, seen_no).store(self._root)
        self.after_apply = Confirmation(after_apply, seen_no)

    def _look_up(self, digests: dict[str, bytes]) -> None:
        if digests:
            self._unconfirmed |= digests.keys() - self._find_confirmed(digests)

    def _find_confirmed(self, digests: dict[str, bytes]) -> set[str]:
        """Return the confirmed providers, and note their objects that have changed since."""
        addresses, confirmed = list(digests), set()
        asked = [digest.hex() for digest in digests.values()]
        for row in self._root.state.call("confirmed_settings", digests=asked):
            found = [addresses[number - 1] for number in row["numbers"]]
            confirmed.update(found)
            owners = {node: each for each in found for node in self._providers[each].blocks}
            for instance in row["changed"]:
                if owner := owners.get(node_of(instance)):
                    self._changed[owner].add(instance)
        return confirmed

    @cached_property
    def _providers(self) -> dict[str, _Provider]:
        """Return the providers of real objects, by the address under which their marks are kept."""
        # Colleagues often differ in their environment, and an address keeps only 16 receipts.
        groups, environment = defaultdict(list), self._receipts.environment
        for node in self._receipts.digests:
            if node.kind == "resource" and node.type != "terraform_data":
                items = self._root.configuration.items(node)
                names = (name for item in items for name in item.providers)
                groups[f"provider:{node.module}:{','.join(names)}:{environment}"].append(node)

        fingerprints, providers = self._receipts.fingerprints, {}
        for address, blocks in groups.items():
            digest = with_values(fingerprints.settings(blocks[0]), [address.encode()])
            providers[address] = _Provider(digest, fingerprints.settings_reads(blocks[0]), blocks)
        return providers


def _describe_marks(
    address: str, provider: _Provider, state: PriorState
) -> Iterator[dict[str, Any]]:
    """Yield a provider's marks, in the form that kl.record_receipts takes."""
    reads = [f"{show(node)} {name}" for node, name in provider.reads if node.kind != "data"]
    for digest in filter(None, (provider.digest, provider.hash_with_data(state))):
        yield {"address": address, "digest": digest.hex(), "reads": reads}
