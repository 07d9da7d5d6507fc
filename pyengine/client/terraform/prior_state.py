"""The state inside a plan file: objects and data sources as Terraform has just read them.

A plan file has two states. Here, "stored" is the one from the backend, and "fresh" the one after
the plan's refresh. Their differences are drift, and a stored object without a fresh one is "lost".

If kl cannot read the states in the file, as with an encrypted plan, it uses the output of
`show -json`, which has less detail (see `from_shown`).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from hashlib import blake2b
from typing import Any, Self

import msgspec
from msgspec import Raw

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.terraform.refresh_results import (
    RAW_ATTRIBUTES,
    VALUES,
    Reading,
    Readings,
    RefreshResult,
    changed_attributes,
    empty_as_null,
    refresh_results,
)
from pyengine.client.terraform.state_blocks import (
    NO_STATE,
    Blocks,
    Instance,
    Pulled,
    as_planned,
    node_and_key,
    object_address,
    object_key,
    read_blocks,
)


class PriorState:
    """The objects after Terraform's refresh, and as they were stored before it."""

    def __init__(
        self,
        fresh: Blocks,
        stored: Blocks,
        results: Sequence[RefreshResult] = (),
        *,
        has_types: bool,
        before_drift: Mapping[str, dict[str, Any]] | None = None,
    ) -> None:
        self._fresh, self._stored = fresh, stored
        self._results = results
        # This is false for `show -json`, which has less detail than a state document.
        self._has_types = has_types
        # From `show -json`: the earlier attributes of each drifted object, by address.
        self._before_drift = before_drift or {}

    @classmethod
    def from_documents(cls, fresh: bytes, stored: bytes = NO_STATE) -> Self:
        """Read the two state documents of a plan file, or a single state."""
        after, before = read_blocks(fresh), read_blocks(stored)
        return cls(after, before, refresh_results(before, after), has_types=True)

    @classmethod
    def from_shown(cls, shown: dict[str, Any], pulled: Pulled | None = None) -> Self:
        """Read the output of `show -json`. It lacks the stored state, which `pulled` supplies.

        `pulled` only tells which objects were found or lost. A resource block without drift counts
        as stored with its fresh values. A data source or a drifted block that has fresh objects
        counts as not stored: `is_new` is true, and `refreshed` returns ALL.
        """
        fresh: Blocks = {}
        modules = [shown.get("prior_state", {}).get("values", {}).get("root_module", {})]
        for module in modules:
            modules += module.get("child_modules", ())
            for resource in module.get("resources", ()):
                key = object_key(
                    module.get("address", ""),
                    resource.get("index"),
                    resource.get("deposed_key", ""),
                )
                fresh.setdefault(node_of(resource["address"]), {})[key] = Instance(
                    attributes=Raw(msgspec.json.encode(resource.get("values", {}))),
                    sensitive_attributes=[resource.get("sensitive_values")],
                    dependencies=resource.get("depends_on"),
                    address=resource["address"],
                )
        drifted = {node_of(resource["address"]) for resource in shown.get("resource_drift", ())}
        # The pulled attributes are encoded differently, so they would all look changed.
        stored = {node: fresh[node] for node in fresh.keys() - drifted if node.kind != "data"}
        before = as_planned(pulled, shown) if pulled else {}
        stored |= {node: before[node] for node in before.keys() - fresh.keys()}
        before_drift = {
            resource["address"]: resource["change"]["before"]
            for resource in shown.get("resource_drift", ())
            if not resource.get("deposed")
        }
        results = refresh_results(before, fresh)
        return cls(fresh, stored, results, has_types=False, before_drift=before_drift)

    def without_imports(self, addresses: Iterable[str]) -> Self:
        """Return the state in which the objects that a plan imports do not count as found.

        Terraform adds them to both states of a plan file, as if they had been stored before.
        """
        imported = self._identify(addresses)
        return self._with_results(lambda result: id(result.instance) not in imported)

    def only_with(self, addresses: Iterable[str]) -> Self:
        """Return the state in which only some objects count as found, for a plan with -target.

        Terraform has not looked for the others, although both states of a plan file have them.
        """
        read = self._identify(addresses)
        return self._with_results(lambda result: id(result.instance) in read or not result.found)

    def without_drift(self, names: Mapping[Node, set[str]], exceptions: Iterable[str]) -> Self:
        """Return the state in which an object is as stored, if only some attributes of it differ.

        `names` has those attributes, for blocks whose `refreshed` is not ALL. The objects at the
        addresses in `exceptions` keep their drift.
        """
        kept = {node_and_key(address, "") for address in exceptions}
        fresh = self._fresh | {node: dict(self._fresh[node]) for node in names}
        for node, ignored in names.items():
            for key, stored in self._stored[node].items():
                found = fresh[node][key]
                if (node, key) not in kept and changed_attributes(found, stored) <= ignored:
                    fresh[node][key] = msgspec.structs.replace(found, attributes=stored.attributes)
        return type(self)(
            fresh,
            self._stored,
            self._results,
            has_types=self._has_types,
            before_drift=self._before_drift,
        )

    def _identify(self, addresses: Iterable[str]) -> set[int]:
        objects = (node_and_key(address, "") for address in addresses)
        return {id(self._stored.get(node, {}).get(key)) for node, key in objects}

    def _with_results(self, is_kept: Callable[[RefreshResult], bool]) -> Self:
        results = list(filter(is_kept, self._results))
        return type(self)(
            self._fresh,
            self._stored,
            results,
            has_types=self._has_types,
            before_drift=self._before_drift,
        )

    def lost_providers(self, ignored: AbstractSet[Node]) -> set[str]:
        """Return the provider configurations of whose objects the refresh has found none."""
        reads = self.reads(ignored).values()
        found = {read.provider for read in reads if read.live is not None}
        return {read.provider for read in reads} - found

    def reads(self, ignored: AbstractSet[Node] = frozenset()) -> Readings:
        """Return the objects that the refresh has looked for, except those of some blocks."""
        return {
            (node, key): Reading(
                instance.provider, instance.attributes, found.attributes if found else None
            )
            for node, key, instance, found in self._results
            if node not in ignored
        }

    def resources(self) -> set[Node]:
        """Return the resource blocks that had objects before the refresh."""
        blocks = set(self._stored)
        if not self.has_stored_values:
            blocks.update(self._fresh)  # `from_shown` has the drifted blocks only there
        return {node for node in blocks if node.kind == "resource"}

    def has(self, node: Node) -> bool:
        """Return whether a block has objects after the refresh."""
        return node in self._fresh

    def has_instance(self, address: str) -> bool:
        """Return whether a resource instance has a current object after the refresh."""
        node, key = node_and_key(address, "")
        return key in self._fresh.get(node, {})

    def is_new(self, node: Node) -> bool:
        """Return whether Terraform has read a block that the state did not have."""
        return node in self._fresh and node not in self._stored

    def providers(self, node: Node) -> set[str]:
        """Return the provider addresses of a block's objects. `show -json` has none."""
        instances = self._fresh.get(node, {})
        return {instance.provider for instance in instances.values()} - {""}

    def stored_providers(self, node: Node) -> set[ProviderAddress]:
        """Return the providers that the state has for a block, as far as they are known."""
        spelled = {instance.provider for instance in self._stored.get(node, {}).values()}
        return set(filter(None, map(ProviderAddress.parse, spelled)))

    def refreshed(self, node: Node) -> set[str]:
        """Return the attributes of a block that differ from the stored ones, or ALL."""
        fresh, stored = self._fresh.get(node, {}), self._stored.get(node, {})
        if fresh.keys() != stored.keys():
            return {ALL}
        return {name for key in fresh for name in changed_attributes(fresh[key], stored[key])}

    def drifted(self, node: Node) -> set[str]:
        """Return `refreshed` without the attributes that differ only as null and empty do."""
        names = self.refreshed(node)
        if not names or ALL in names:
            return names
        found: set[str] = set()
        for key, fresh in self._fresh[node].items():
            new = VALUES.decode(fresh.attributes)
            old = VALUES.decode(self._stored[node][key].attributes)
            for name in names:
                if empty_as_null(new.get(name)) != empty_as_null(old.get(name)):
                    found.add(name)
        return found

    def with_other_destroy_setting(self) -> set[Node] | None:
        """Return the blocks whose `destroy` setting differs from the stored one.

        Returns None if the state comes from `show -json`, which omits the setting.
        """
        if not self._has_types:
            return None
        found = set()
        for node, instances in self._fresh.items():
            for key, fresh in instances.items():
                stored = self._stored.get(node, {}).get(key, fresh)
                if fresh.skip_destroy != stored.skip_destroy:
                    found.add(node)
        return found

    def with_other_create_order(self) -> set[Node]:
        """Return the blocks whose `create_before_destroy` the plan shows to have changed."""
        found = set()
        for node in self.resources():
            for key, fresh in self._fresh.get(node, {}).items():
                stored = self._stored.get(node, {}).get(key, fresh)
                if bool(fresh.create_before_destroy) != bool(stored.create_before_destroy):
                    found.add(node)
        return found

    def gained_dependencies(self, exceptions: Iterable[str]) -> dict[Node, set[Node]]:
        """Return for some blocks the dependencies that their objects have gained since the save.

        One that an object inherits from an earlier dependency does not count, since the order of
        destruction follows from that one. Neither do the objects at the addresses in `exceptions`.
        """
        excepted = self._identify(exceptions)
        lists = {
            (node, tuple(stored.dependencies or ()), tuple(found.dependencies))
            for node, _, stored, found in self._results
            if found and found.dependencies and found.dependencies != stored.dependencies
            if id(stored) not in excepted
        }
        gained: dict[Node, set[Node]] = {}
        for node, before, after in lists:
            new = set(after).difference(before)
            for earlier in set(after).intersection(before):
                for instance in self._fresh.get(node_of(earlier), {}).values():
                    new.difference_update(instance.dependencies or ())
            gained.setdefault(node, set()).update(map(node_of, new))
        return gained

    def stored_with(self, *, create_before_destroy: bool) -> set[Node]:
        """Return the blocks with a current object that is stored with this setting."""
        return {
            node
            for node, _, instance, _ in self._results
            if not instance.deposed
            and bool(instance.create_before_destroy) == create_before_destroy
        }

    def never_destroyed(self) -> set[Node]:
        """Return the blocks that are stored with `destroy = false`."""
        return {node for node, _, instance, _ in self._results if instance.skip_destroy}

    def digest(self, node: Node, attribute: str) -> bytes:
        """Return a hash of one attribute, or of ALL, in all instances of a block."""
        values = []
        for key, instance in sorted(self._fresh.get(node, {}).items()):
            sensitive = sorted(map(repr, instance.sensitive_attributes or ()))
            # For ALL, or any other name that is not an attribute, the whole object counts.
            value = RAW_ATTRIBUTES.decode(instance.attributes).get(attribute, instance.attributes)
            values.append((key, sensitive, value))
        return blake2b(msgspec.json.encode(values), digest_size=16).digest()

    def values(self, node: Node) -> Iterator[dict[str, Any]]:
        """Yield the attributes of each instance of a block. Fractions are strings."""
        for instance in self._fresh.get(node, {}).values():
            yield VALUES.decode(instance.attributes)

    def former_values(self, node: Node) -> Iterator[dict[str, Any]]:
        """Like `values`, but as they were stored before the refresh."""
        for instance in self._stored.get(node, {}).values():
            yield VALUES.decode(instance.attributes)

    @property
    def has_stored_values(self) -> bool:
        """Return whether the stored values of drifted objects are known. `show -json` has none."""
        return self._has_types

    def stored_addresses(self, node: Node) -> set[str]:
        """Return the addresses of a block's objects before the refresh."""
        return {object_address(node, key) for key in self._stored.get(node, {})}

    def stored_objects(self, node: Node) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the address and the attributes of each object of a block before the refresh."""
        for key, instance in self._stored.get(node, {}).items():
            yield object_address(node, key), VALUES.decode(instance.attributes)

    def stored_values(self, address: str) -> dict[str, Any] | None:
        """Return the attributes of an object before the refresh, or None if it is not stored."""
        node, key = node_and_key(address, "")
        instance = self._stored.get(node, {}).get(key)
        return VALUES.decode(instance.attributes) if instance else None

    def unrefreshed_values(self, address: str) -> dict[str, Any] | None:
        """Return the earlier attributes of an object that the refresh has changed or lost."""
        if not self.has_stored_values:
            return self._before_drift.get(address)
        node, key = node_and_key(address, "")
        fresh, stored = (side.get(node, {}).get(key) for side in (self._fresh, self._stored))
        if fresh and stored and fresh.attributes == stored.attributes:
            return None
        return self.stored_values(address)

    def has_drifted(self, address: str) -> bool:
        """Return whether the refresh has changed an object by more than null against empty."""
        earlier = self.unrefreshed_values(address)
        node, key = node_and_key(address, "")
        fresh = self._fresh.get(node, {}).get(key)
        if earlier is None or fresh is None:
            return earlier is not None
        return empty_as_null(earlier) != empty_as_null(VALUES.decode(fresh.attributes))

    def stored_dependencies(self, address: str, deposed: str) -> set[Node]:
        """Return the blocks on which an object depended, even indirectly, at its last apply."""
        node, key = node_and_key(address, deposed)
        instance = self._stored.get(node, {}).get(key, Instance())
        return set(map(node_of, instance.dependencies or ()))

    def was_sensitive(self, node: Node) -> bool:
        """Return whether a stored object of a block has a sensitive attribute."""
        return any(
            instance.sensitive_attributes for instance in self._stored.get(node, {}).values()
        )

    def lost_objects(self) -> Iterator[tuple[Node, dict[str, Any]]]:
        """Yield the block and the stored attributes of each object that the refresh has lost."""
        for node, _, instance, found in self._results:
            if not found:
                yield node, VALUES.decode(instance.attributes)

    def instances(self, node: Node) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the address and the attributes of each instance of a data source."""
        instances = self._fresh.get(node, {}).values()
        for instance, values in zip(instances, self.values(node), strict=True):
            yield instance.address, values

    def dynamic_attributes(self, node: Node) -> set[str]:
        """Return the attributes of a block that may be of any type."""
        found = set()
        for values in self.values(node):
            for name, value in values.items():
                is_stored_with_type = isinstance(value, dict) and value.keys() == {"value", "type"}
                may_hide_type = isinstance(value, dict | list) and not self._has_types
                if is_stored_with_type or may_hide_type:
                    found.add(name)
        return found
