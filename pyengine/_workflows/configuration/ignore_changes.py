"""Find the attributes that each resource block names in `ignore_changes`."""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from pyengine._workflows.configuration.addresses import Node, show
from pyengine._workflows.configuration.directory import ModuleDirectory
from pyengine._workflows.configuration.element import Element
from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.json_syntax import JsonFile
from pyengine._workflows.configuration.syntax import NativeFile

_STRING: Final = r'"(?:[^"\\]|\\.)*"'
# A path, or a path in quotes as JSON files and Terraform 0.11 write it.
_ENTRY: Final = re.compile(rf"{_STRING}|[\w-]+(?:\s*(?:\.\s*[\w-]+|\[\s*(?:\d+|{_STRING})\s*\]))*")


def find_ignore_changes(configuration: Configuration) -> dict[str, list[str]]:
    """Return attribute paths by the address of their block. "*" stands for `all`."""
    read: dict[ModuleDirectory, dict[str, list[str]]] = {}
    found: dict[str, list[str]] = {}
    for module in configuration.modules:
        directory = configuration.module(module)
        if directory not in read:
            read[directory] = dict(_read_directory(directory))
        found |= {show(Node(module, key)): paths for key, paths in read[directory].items()}
    return found


def _read_directory(directory: ModuleDirectory) -> Iterator[tuple[str, list[str]]]:
    """Yield the lists that are not empty. An override file's list comes last, and wins."""
    for file in directory.files:
        source = directory.sources[file.name]
        if b"ignore_changes" not in source:
            continue
        for block in (JsonFile(source) if file.is_json else NativeFile(source)).elements():
            if block.name != "resource" or not block.contains(b"ignore_changes"):
                continue
            if paths := list(_ignored_paths(block)):
                yield ".".join(block.labels), paths


def _ignored_paths(resource: Element) -> Iterator[str]:
    for member in resource.members(("lifecycle",)):
        if member.name == "lifecycle":
            for setting in member.members():
                if setting.name == "ignore_changes":
                    yield from _paths(setting.value)


def _paths(expression: str) -> Iterator[str]:
    if expression == "all":
        yield "*"
        return
    for entry in _ENTRY.findall(expression):
        try:
            yield msgspec.json.decode(entry, type=str) if entry.startswith('"') else entry
        except msgspec.DecodeError:
            continue  # Terraform refuses it, too
