"""Look up and store receipts, which let `-changed` skip a block.

A block's receipt holds for certain inputs and a certain state. The client hashes the inputs
(`fingerprints`), and lists the parts of the state that the block reads. The server keeps the
receipts, and compares those parts with the current state.

The values of data sources are known only after a plan. So a block that reads one gets two receipts.
The first has only its inputs, and is checked before the plan. The second also has those values, and
is checked after the plan.

The hash of an *incomplete* block may lack a file, as with a computed path. Its receipt allows no
skip, so Terraform evaluates it in every probe, wherever the path leads. Otherwise it is an ordinary
block, of which a plan refreshes only the instances that change.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any, Final, TypeVar

from pyengine.client.configuration.cutting.cut import find_created_first, find_encryption
from pyengine.client.configuration.files.fingerprints import (
    Fingerprint,
    Fingerprints,
    Surroundings,
    with_values,
)
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.provider_graph import without_default_host
from pyengine.client.configuration.syntax.addresses import Node, addresses, is_root_output, show
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.caching.drift import (
    Drift,
    find_drift,
    find_read_drift,
    sources_among,
)
from pyengine.client.planning.caching.examined import find_unexamined, is_assumed
from pyengine.client.planning.caching.reasons import PlanCause, Reason
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.client.terraform.prior_state import PriorState
from pyengine.provider.lockfile import read_lock_file

# A block, or the address of one entry of a loop.
_Owner = TypeVar("_Owner", Node, str)

# This is part of every digest. Raise it when the meaning of a receipt changes, to void old ones.
_RULES_VERSION: Final = 7
_BATCH: Final = 20_000  # digests or addresses in one request
# Variables through which providers get defaults that show in plans, or choose their service.
_ENVIRONMENT: Final = re.compile(
    r"AWS_(DEFAULT_)?(REGION|PROFILE)$|TF_AWS_|(GOOGLE|GCLOUD|CLOUDSDK)_\w*(PROJECT|REGION|ZONE)$"
    r"|ARM_(SUBSCRIPTION_ID|TENANT_ID|ENVIRONMENT)$|KUBE_(CTX|HOST)|GITHUB_OWNER$"
    r"|KUBE_CONFIG_PATHS?$|HELM_(NAMESPACE|DRIVER)$|VAULT_(ADDR|AGENT_ADDR|NAMESPACE)$"
    r"|CONSUL_(HTTP_ADDR|ADDRESS|NAMESPACE|PARTITION)$|NOMAD_(ADDR|REGION|NAMESPACE)$"
    r"|PG(HOST|PORT|DATABASE)$|AWS_ENDPOINT_URL|(GITHUB|GITLAB)_BASE_URL$|REST_API_URI$"
)
# The keys are the reasons that kl.unmatched_receipts returns.
_CAUSES: Final = {
    "input": PlanCause(Reason.INPUT),  # no usable receipt has this digest
    "state": PlanCause(Reason.STATE),  # the block's own objects have changed
    "reads": PlanCause(Reason.READS),  # an attribute that it reads has changed
    "unread": PlanCause(Reason.UNREAD),  # its objects were not refreshed since their last write
}


class Receipts:
    """The receipts of one root module's blocks."""

    def __init__(self, root: RootModule, variables: Variables, *, refreshes: bool = False) -> None:
        """Hash the inputs of all blocks.

        Set `refreshes` for a plan with a refresh. A receipt then counts only if the block's objects
        have been refreshed since their last write.
        """
        self._root, self._refreshes = root, refreshes
        surroundings = surroundings_of(
            root.binary,
            root.state.slice_name,
            root.settings.always_plan,
            locked_providers(root.directory),
        )
        # A short hash of the binary's release, the slice and the environment variables.
        self.environment = with_values(b"", [repr(surroundings.common).encode()]).hex()[:8]
        self.fingerprints = Fingerprints(
            root.configuration, root.statements, variables, surroundings
        )
        # The hash of the inputs of each block that can have a receipt.
        self.digests: dict[Node, bytes] = {}
        # The blocks that never get a receipt, each with the reason.
        self.volatile: dict[Node, str] = {}
        # Those, and the incomplete and the unexamined blocks in `digests`.
        self.always_planned: dict[Node, str] = {}
        # The hashes of the volatile blocks in which kl would see an edit. See `find_edits`.
        self._texts: dict[Node, bytes] = {}
        # The blocks in `digests` that read a data source.
        self._data_dependents: dict[Node, Fingerprint] = {}

        created_first = find_created_first(root.configuration, guesses=True)
        for node, fingerprint in self.fingerprints.blocks():
            if fingerprint.volatile:
                self.always_planned[node] = fingerprint.volatile
            if fingerprint.volatile and not self._is_only_incomplete(node, fingerprint):
                self.volatile[node] = fingerprint.volatile
                is_lookup = node.kind in ("data", "ephemeral")
                if is_lookup or not fingerprint.gap:
                    self._texts[node] = with_values(fingerprint.digest, [b"always planned"])
                continue
            self.digests[node] = fingerprint.digest
            if node in created_first:  # an edit of a dependent can add or remove this setting
                self.digests[node] = with_values(fingerprint.digest, [b"create_before_destroy"])
            if any(dependency.kind == "data" for dependency, _ in fingerprint.reads):
                self._data_dependents[node] = fingerprint

        # The other blocks whose receipts allow no skip, each with the source of its provider.
        self.unexamined = {
            node: source
            for node, source in find_unexamined(root).items()
            if node not in self.always_planned and not is_assumed(root, node)
        }
        for node, source in self.unexamined.items():
            self.always_planned[node] = f"its provider {source} is not examined"

    def missing(self) -> dict[Node, PlanCause]:
        """Return the blocks without a receipt for the current state, each with the reason."""
        return self._unmatched(self.digests, refresh=self._refreshes)

    def missing_for_data(self, state: PriorState) -> dict[Node, PlanCause]:
        """Return the blocks without a receipt for the values that data sources have now."""
        return self._unmatched(self._with_data(state), refresh=self._refreshes)

    def find_edits(self, volatile: Collection[Node]) -> dict[Node, PlanCause]:
        """Return why some volatile blocks would be planned if they were ordinary ones.

        Their receipts allow no skip, except beside another run's lock (locked.py). A block whose
        hash may lack a file counts as edited.
        """
        digests = {node: self._texts[node] for node in volatile if node in self._texts}
        unhashed = {node: PlanCause(Reason.INPUT) for node in volatile if node not in digests}
        return unhashed | self._unmatched(digests, refresh=False)

    def find_rollbacks(
        self, blocks: Iterable[Node], missing_runs: Sequence[str], state: PriorState | None = None
    ) -> set[Node]:
        """Return the blocks that would lack a receipt even if the running applies had not saved.

        The writes of `missing_runs` do not count either. With `state`, this examines the second
        receipts, for the values of its data sources.
        """
        known = self._with_data(state) if state else self.digests | self._texts
        digests = [(node, known[node].hex()) for node in blocks if node in known]
        find_fitting = partial(
            self._root.state.call, "receipts_before_applies", missing_runs=missing_runs
        )
        fitting = set()
        for start in range(0, len(digests), _BATCH):
            batch = [digest for _, digest in digests[start : start + _BATCH]]
            fitting.update(find_fitting(digests=batch))
        return {node for node, digest in digests if digest not in fitting}

    def find_read_drift(self, changing: set[Node], drift: Drift) -> set[Node]:
        """Return the blocks whose drifted attributes the changing blocks read."""
        configured = changing.intersection([*self.digests, *self.volatile]) if drift else ()
        return find_read_drift(self.fingerprints, configured, drift)

    def find_marked(self, marks: Mapping[_Owner, bytes]) -> set[_Owner]:
        """Return the blocks or entries that have a valid mark or receipt with these digests."""
        return marks.keys() - self._unmatched(marks, refresh=False).keys()

    def find_reasons(self, digests: Mapping[_Owner, bytes]) -> dict[_Owner, Reason]:
        """Return the blocks or entries that `find_marked` omits, each with the reason."""
        unmatched = self._unmatched(digests, refresh=False)
        return {owner: cause.reason for owner, cause in unmatched.items()}

    def mark(self, marks: Iterable[tuple[Node, bytes]], version_no: int) -> None:
        """Store a digest for some blocks, as receipts that hold for any state and allow no skip."""
        receipts = (_describe_mark(node, digest) for node, digest in marks)
        self.store(receipts, version_no, refreshed=False)

    def record(
        self, blocks: Iterable[Node], state: PriorState, version_no: int, *, refreshed: bool = False
    ) -> None:
        """Store the receipts of these blocks, if the state is still at `version_no`.

        `refreshed` says that the plan has read all their objects.
        """
        receipts = self._describe(blocks, state, find_drift(state) if refreshed else {})
        self.store(receipts, version_no, refreshed=refreshed)

    def store(
        self, receipts: Iterable[dict[str, Any]], version_no: int, *, refreshed: bool
    ) -> None:
        """Store receipts in the form of kl.record_receipts, if the state is at `version_no`."""
        send = partial(
            self._root.state.call, "record_receipts", version_no=version_no, refreshed=refreshed
        )
        batch, size = [], 0
        for receipt in receipts:
            batch.append(receipt)
            size += 1 + len(receipt["reads"])
            if size >= _BATCH:
                send(receipts=batch)
                batch, size = [], 0
        if batch:
            send(receipts=batch)

    def _is_only_incomplete(self, node: Node, fingerprint: Fingerprint) -> bool:
        """Return whether a plan without a refresh shows all that a block's unknown files change."""
        if node.kind != "resource" or fingerprint.varies:
            return False
        return self.fingerprints.has_constant_settings(node)

    def _describe(
        self, blocks: Iterable[Node], state: PriorState, drift: Drift
    ) -> Iterator[dict[str, Any]]:
        """Yield the receipts of some blocks, in the form that kl.record_receipts takes."""
        with_data = self._with_data(state)
        for node in blocks:
            if node in self._texts:
                reads = self._list_reads(node) if node.kind == "resource" else []
                yield _describe_mark(node, self._texts[node]) | {"reads": reads}
            if node not in self.digests:
                continue

            receipt: dict[str, Any] = {"address": show(node), "reads": self._list_reads(node)}
            if node in drift or sources_among(self.fingerprints.of(node).reads, drift):
                receipt["has_drift"] = True  # it then counts only for plans that refresh
            yield receipt | {"digest": self.digests[node].hex()}
            if node in with_data:
                yield receipt | {"digest": with_data[node].hex()}

    def _list_reads(self, node: Node) -> list[str]:
        """Return the parts of the state on which a block's receipt rests.

        An entry is "ADDRESS ATTRIBUTE". An empty attribute means the block's own objects.
        """
        is_stored = node.kind == "resource" or is_root_output(node)
        own = addresses(self._root.statements.connected([node])) if is_stored else []
        reads = [f"{address} " for address in own]
        for dependency, attribute in self.fingerprints.of(node).reads:
            if dependency.kind != "data":
                reads.append(f"{show(dependency)} {attribute}")
        return reads

    def _with_data(self, state: PriorState) -> dict[Node, bytes]:
        """Return the digests of the second receipts, which include the values of data sources."""
        hash_value = cache(state.digest)
        digests = {}
        for node, fingerprint in self._data_dependents.items():
            values = [
                hash_value(dependency, attribute)
                for dependency, attribute in fingerprint.reads
                if dependency.kind == "data"
            ]
            digests[node] = with_values(fingerprint.digest, values)
        return digests

    def _unmatched(
        self, digests: Mapping[_Owner, bytes], *, refresh: bool
    ) -> dict[_Owner, PlanCause]:
        """Return the blocks for whose digests the server has no valid receipt."""
        nodes, found = list(digests), {}
        for start in range(0, len(nodes), _BATCH):
            batch = [digests[node].hex() for node in nodes[start : start + _BATCH]]
            rows = self._root.state.call("unmatched_receipts", digests=batch, refresh=refresh)
            for row in rows:
                node = nodes[start + row["no"] - 1]  # "no" is the position in the batch, from 1
                found[node] = _CAUSES[row["reason"]]
        return found


def _describe_mark(node: Node, digest: bytes) -> dict[str, Any]:
    return {"address": show(node), "reads": [], "digest": digest.hex()}


def find_full_plan_reason(
    configuration: Configuration, variables: Variables, binary: TerraformBinary
) -> str | None:
    """Return why receipts cannot be trusted for this configuration."""
    if configuration.unknown:
        return configuration.unknown
    if encryption := find_encryption(configuration):
        return encryption
    if variables.unreadable:
        return f"{next(iter(variables.unreadable.values()))} cannot be read"
    has_providers = any(not node.key.startswith("terraform_") for node in configuration.objects)
    if has_providers and binary.has_development_providers:
        return "dev_overrides or TF_REATTACH_PROVIDERS may replace a provider"
    return None


def surroundings_of(
    binary: TerraformBinary,
    slice_name: str,
    always_plan: Sequence[str],
    providers: Mapping[str, object],
) -> Surroundings:
    """Return the inputs outside the configuration. `providers` has the lock file's entries."""
    environment = sorted(
        (name, os.environ[name]) for name in filter(_ENVIRONMENT.match, os.environ)
    )
    return Surroundings(
        common=(_RULES_VERSION, binary.release, slice_name, environment),
        # Hashed only for blocks that use `abspath`, `pathexpand` or `path.cwd`, so checkouts in
        # different directories share the other receipts.
        location=(
            str(binary.directory),
            str(binary.started_in),
            os.environ.get("PWD"),
            str(Path.home()),
        ),
        providers=providers,
        always_plan=always_plan,
    )


def locked_providers(directory: Path) -> dict[str, list[object]]:
    """Return the locked versions and hashes, by provider source without the default registry."""
    providers: dict[str, list[object]] = {}
    for source, locked in sorted((read_lock_file(directory) or {}).items()):
        pin = (source, locked.version, sorted(locked.hashes))
        providers.setdefault(without_default_host(source), []).append(pin)
    return providers
