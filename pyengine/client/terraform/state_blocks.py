"""Read the objects of a state document, from a plan file or from `state pull`, by their block."""

import ast
import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct

from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import (
    Node,
    child,
    node_of,
    parse_target,
    split_instance,
)

NO_STATE: Final = b'{"version":4}'
# A state on one line, or an indented one.
_PULLED: Final = re.compile(rb'(?ms)^\{"version":\d[^\n]*|^\{\s+"version": ?\d.*?^\}')


class Instance(Struct):
    index_key: int | str | None = None
    deposed: str = ""
    attributes: Raw = Raw(b"{}")
    sensitive_attributes: list[Any] | None = None
    dependencies: list[str] | None = None
    skip_destroy: bool = False  # OpenTofu's `lifecycle { destroy = false }`
    create_before_destroy: bool | None = None
    provider: str = ""  # OpenTofu has it here if it has a key
    address: str = ""  # set by kl, for a data source


class _Resource(Struct, frozen=True):
    mode: str
    type: str
    name: str
    instances: list[Instance]
    module: str = ""
    provider: str = ""


class _StateDocument(Struct, frozen=True):
    version: int
    resources: list[_Resource] = []


class _Output(Struct, frozen=True):
    sensitive: bool = False


class _Outputs(Struct, frozen=True):
    outputs: dict[str, _Output] = {}


# The objects of each block, by the result of `object_key`.
Blocks = dict[Node, dict[str, Instance]]
Key = int | str | None
# The instance keys of each block and module call, by the keys of the module calls around it.
StoredKeys = dict[Node, dict[tuple[Key, ...], set[Key]]]


class Pulled(Struct, frozen=True):
    """The stored state, and the provider that each resource is configured with."""

    document: bytes | None
    providers: Mapping[Node, ProviderAddress]


def find_pulled_state(output: bytes) -> bytes | None:
    """Return the state that `state pull` has printed, without the lines of a wrapper."""
    found = _PULLED.search(output)
    return found[0] if found else None


def as_planned(pulled: Pulled, shown: dict[str, Any]) -> Blocks:
    """Return the stored objects with their new addresses and providers, as a plan file has them."""
    stored = read_blocks(pulled.document or NO_STATE)
    moves = {}
    for resource in shown.get("resource_changes", []) + shown.get("resource_drift", []):
        if previous := resource.get("previous_address"):
            deposed = resource.get("deposed", "")
            moves[node_and_key(previous, deposed)] = node_and_key(resource["address"], deposed)

    texts = {instance.provider for block in stored.values() for instance in block.values()}
    parsed = {text: ProviderAddress.parse(text) for text in texts}
    # An address such as aws.by["eu"] is left out: the plan does not show the new key.
    spelled = {
        address: text
        for text, address in parsed.items()
        if address and text.endswith(address.alias)
    }
    found: Blocks = {}
    for old_node, instances in stored.items():
        for old_key, instance in instances.items():
            node, key = moves.get((old_node, old_key), (old_node, old_key))
            if (provider := pulled.providers.get(node)) and provider != parsed[instance.provider]:
                instance.provider = spelled.get(provider, str(provider))
            found.setdefault(node, {})[key] = instance
    return found


def node_and_key(address: str, deposed: str) -> tuple[Node, str]:
    return node_of(address), object_key(*split_instance(address), deposed)


def object_key(module: str, index: int | str | None, deposed: str) -> str:
    """Identify an object within its block."""
    return repr((module, index, deposed))


def object_address(node: Node, key: str) -> str:
    """Return the address of the object with an `object_key`. Its index is escaped as in JSON."""
    module, index, _ = ast.literal_eval(key)
    return _address(module, node, index)


def _address(module: str, node: Node, index: Key) -> str:
    suffix = "" if index is None else msgspec.json.encode([index]).decode()
    return f"{module}.{node.key}{suffix}".removeprefix(".")


def read_blocks(document: bytes) -> Blocks:
    """Group the objects of a state document by their block."""
    found: Blocks = {}
    for resource in msgspec.json.decode(document, type=_StateDocument).resources:
        prefix = "" if resource.mode == "managed" else f"{resource.mode}."
        node = Node(
            resource.module and node_of(resource.module).module,
            f"{prefix}{resource.type}.{resource.name}",
        )
        for instance in resource.instances:
            key = object_key(resource.module, instance.index_key, instance.deposed)
            instance.provider = instance.provider or resource.provider
            if prefix:
                instance.address = _address(resource.module, node, instance.index_key)
            found.setdefault(node, {})[key] = instance
    return found


def read_sensitive_outputs(document: bytes) -> frozenset[Node]:
    """Return the outputs that a state document marks as sensitive."""
    outputs = msgspec.json.decode(document, type=_Outputs).outputs
    return frozenset(Node.root_output(name) for name in outputs if outputs[name].sensitive)


def read_keys(document: bytes) -> StoredKeys:
    """Return the instance keys in a state document."""
    found: StoredKeys = {}
    for resource in msgspec.json.decode(document, type=_StateDocument).resources:
        module = ""
        outer: tuple[Key, ...] = ()
        calls = parse_target(resource.module).steps[1::2] if resource.module else ()
        for name, key in calls:
            found.setdefault(Node(module, f"module.{name}"), {}).setdefault(outer, set()).add(key)
            module, outer = child(module, name), (*outer, key)
        prefix = "" if resource.mode == "managed" else f"{resource.mode}."
        node = Node(module, f"{prefix}{resource.type}.{resource.name}")
        keys = {instance.index_key for instance in resource.instances if not instance.deposed}
        found.setdefault(node, {})[outer] = keys
    return found
