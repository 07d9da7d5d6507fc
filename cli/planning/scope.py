"""Find what `-f` and `-target` mean: the scope of a plan."""

import os
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from msgspec import Struct

from cli.configuration.cut import Scope
from cli.configuration.graph import Configuration, Node, child, covers, is_object, node_of, show
from cli.configuration.syntax import FullPlanNeededError, kind_of
from cli.output import shorten
from pyengine.errors import KilolockError

_HINTED: Final = 3  # resources that a hint names


class Unconfigured(Struct, frozen=True):
    """A resource of the state that no file has, as kl.unconfigured_resources describes it."""

    address: str
    providers: list[str]
    create_before_destroy: bool
    dependents: list[str]


def find_scope(
    configuration: Configuration,
    files: Sequence[str],
    targets: Sequence[str],
    unconfigured: Sequence[Unconfigured],
) -> tuple[Scope, list[str]]:
    """Return the scope, and the resources of the state that no file has and nobody named."""
    nodes = {node for name in files for node in _in_file(configuration, name.removeprefix("="))}
    removed: dict[Node, Unconfigured] = {}
    missing = {node_of(item.address): item for item in unconfigured}
    for target in targets:
        wanted = node_of(target)
        found = _below(configuration, wanted)
        gone = {node: item for node, item in missing.items() if covers(wanted, node)}
        if not found and not gone:
            raise KilolockError(
                "address_not_found", f"{target} is neither in the configuration nor in the state"
            )
        nodes |= found
        removed |= gone
    left = [show(node) for node in missing if node not in removed]
    if not nodes and not removed:
        raise _nothing_in(configuration, files, left)
    _require_dependents(removed, missing)
    return (
        Scope(
            frozenset(nodes),
            frozenset(removed),
            frozenset(_providers(configuration, removed.values())),
            frozenset(
                node
                for item in removed.values()
                if item.create_before_destroy
                for node in map(node_of, item.dependents)
                if node in configuration and node not in nodes
            ),
        ),
        left,
    )


def _in_file(configuration: Configuration, name: str) -> set[Node]:
    """Return the resources, data sources and root outputs of a file, and what its modules have."""
    path = Path(os.path.abspath(configuration.folder / name))  # noqa: PTH100 - it may be a link
    nodes: set[Node] = set()
    known = False
    for module in configuration.modules:
        folder = configuration.module(module)
        if folder.path != path.parent.resolve():
            continue
        for file in folder.files:
            if file.name == path.name:
                known = True
                for key in (key for keys in file.keys.values() for key in keys):
                    if is_object(key) or (not module and kind_of(key) == "output"):
                        nodes.add((module, key))
                    elif kind_of(key) == "module":
                        nodes |= _below(configuration, (child(module, key), ""))
    if not known:
        reason = "is not a file of this configuration" if path.exists() else "does not exist"
        raise KilolockError("invalid_request", f"{name} {reason}")
    return nodes


def _below(configuration: Configuration, address: Node) -> set[Node]:
    """Return the nodes that an address covers."""
    if address[1]:
        return {address} if address in configuration else set()
    return {node for node in configuration.objects() if covers(address, node)}


def _nothing_in(
    configuration: Configuration, files: Sequence[str], left: list[str]
) -> KilolockError:
    """Say what to plan instead of a file without resources."""
    paths = {Path(os.path.abspath(configuration.folder / name)) for name in files}  # noqa: PTH100
    declared = {
        (module, key)
        for module in configuration.modules
        for file in configuration.module(module).files
        if configuration.module(module).path / file.name in paths
        for keys in file.keys.values()
        for key in keys
    }
    users = [
        show(node)
        for node in configuration.objects()
        if not declared.isdisjoint(configuration.closure([node]))
    ]
    message = f"{', '.join(files)} has no resources"
    if users:
        message += f"; these use it: {shorten(users)}. Plan them with -target, or everything"
    elif left:
        message += f"; {removal_hint(left)}"
    return KilolockError("invalid_request", message)


def _require_dependents(removed: dict[Node, Unconfigured], missing: Iterable[Node]) -> None:
    """Raise if something that is to be destroyed first is not in the scope."""
    first = sorted(
        dependent
        for item in removed.values()
        for dependent in item.dependents
        if node_of(dependent) in missing and node_of(dependent) not in removed
    )
    if first:
        raise KilolockError(
            "invalid_request",
            f"{shorten(first)} must be destroyed first; add {as_targets(first)}",
        )


def _providers(configuration: Configuration, removed: Iterable[Unconfigured]) -> set[Node]:
    """Return the provider blocks that destroy what no file has."""
    found = set()
    for item in removed:
        for address in item.providers:
            try:
                node = configuration.provider_of_state(address)
            except KeyError:
                reason = f"the provider configuration of {item.address} does not exist any more"
                raise FullPlanNeededError(reason) from None
            found |= {node} if node else set()
    return found


def removal_hint(addresses: list[str]) -> str:
    """Name resources that no file has."""
    resources = "1 resource" if len(addresses) == 1 else f"{len(addresses)} resources"
    return (
        f"left alone: {resources} of the state without a block (deleted here, or new from somebody"
        f" else): {shorten(addresses, _HINTED)}; to destroy one, name it with -target"
    )


def as_targets(addresses: Iterable[str]) -> str:
    """Return addresses as options for a command line."""
    return " ".join(f"-target={address}" for address in addresses)
