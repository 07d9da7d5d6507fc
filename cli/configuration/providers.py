"""Let Terraform evaluate provider blocks: add a resource with the same arguments for each."""

from dataclasses import dataclass
from typing import Any, Final

import msgspec

from cli.configuration.addresses import Node, show
from cli.configuration.graph import Configuration
from cli.configuration.json_syntax import JsonFile
from cli.configuration.syntax import NativeFile, read_arguments

Json = Any

_ADDED: Final = "zz_kl_providers.tf.json"
# Arguments for Terraform itself.
_META: Final = frozenset({"alias", "version", "for_each", "//"})


@dataclass(frozen=True)
class ProviderBlock:
    """A provider block as it is written.

    key: its key in Terraform's plans, such as "aws.west" or "module.net:aws". arguments: in
    Terraform's JSON syntax. problem: why Terraform cannot evaluate them.
    """

    key: str
    arguments: dict[str, Json]
    problem: str | None


def add_resources(configuration: Configuration) -> dict[str, ProviderBlock]:
    """Write resources into a copy of a configuration. Return the provider blocks by their names."""
    blocks: dict[str, ProviderBlock] = {}
    added: dict[str, dict[str, Json]] = {}
    for number, node in enumerate(configuration.nodes("provider")):
        module, key = node.module, node.key
        written = _read_block(configuration, node)
        arguments = {name: value for name, value in written.items() if name not in _META}
        problem = _find_problem(configuration, node, arguments)
        name = f"kl_{number}"
        place = f"{show(Node(module))}:" if module else ""
        blocks[name] = ProviderBlock(place + key.removeprefix("provider."), arguments, problem)
        if problem is None:
            for_each = {key: written[key] for key in ("for_each",) if key in written}
            added.setdefault(module, {})[name] = {"input": arguments, **for_each}
    for module, resources in added.items():
        text = msgspec.json.encode({"resource": {"terraform_data": resources}})
        (configuration.module(module).path / _ADDED).write_bytes(text)
    return blocks


def _read_block(configuration: Configuration, node: Node) -> dict[str, Json]:
    """Return the arguments of a block. Override files replace them one by one."""
    directory = configuration.module(node.module)
    arguments: dict[str, Json] = {}
    for file in directory.files_of(node.key):
        source = directory.sources[file.name]
        for item in file.items("provider"):
            if item.key == node.key and file.is_json:
                (block,) = (
                    each for each in JsonFile(source).elements() if each.start == item.start
                )
                arguments |= msgspec.json.decode(block.json)
            elif item.key == node.key:
                arguments |= read_arguments(*NativeFile(source[item.start : item.end]).elements())
    return arguments


def _find_problem(
    configuration: Configuration, node: Node, arguments: dict[str, Json]
) -> str | None:
    if b'"dynamic":' in msgspec.json.encode(arguments):
        return "it has a dynamic block"
    for needed in configuration.closure([node]):
        if needed.kind == "ephemeral" or configuration.fact(needed, "ephemeral") == "true":
            return f"it needs {show(needed)}, which is ephemeral"
    return None
