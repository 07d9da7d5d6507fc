"""The dependency graph of a configuration, built from its text without evaluating anything.

A node is the address of an item: a block, a local value, or an argument of a module call (see
`items`). A module is named as in modules.json, with "" for the root module. Edges lead from an item
to its dependencies, and are computed on request. `cut` follows them to choose the items to keep.
"""

import hashlib
import os
from collections.abc import Iterable, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.provider_graph import ProviderGraph
from pyengine.client.configuration.syntax.addresses import (
    Node,
    child,
    covers,
    node_of,
    parent,
    show,
)
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.syntax.installed import InstalledModule, read_installed
from pyengine.client.configuration.syntax.items import OBJECTS, UNKNOWN_BLOCKS, Item, Reference
from pyengine.errors import KilolockError

# A dependency, and the attribute that is read from it: a name, ALL or ORDER.
Edge = tuple[Node, str]
ALL: Final = "*"
ORDER: Final = ""  # the edge only orders the two nodes


class Configuration:
    """The configuration in a directory with all its modules. Files are read on first use."""

    def __init__(self, directory: Path, data: Path, *, tofu: bool) -> None:
        """Find the modules that `init` has listed in `data`, the `.terraform` directory."""
        self.directory, self.data, self.is_tofu = directory, data, tofu
        self.installed = {module.key: module for module in read_installed(data)}
        self._directories: dict[str, ModuleDirectory] = {}
        self._modules: dict[str, ModuleDirectory] = {}
        self._called = {"": True}
        self.providers = ProviderGraph(self)

    def module_path(self, module: str) -> str:
        """Return the directory of a module as Terraform names it in `path.module`."""
        if not module:
            return "."
        if module not in self.installed:
            raise KilolockError(
                "invalid_configuration",
                f"{show(Node(module))} is not installed; run: terraform init",
            )
        return self.installed[module].dir

    def module(self, module: str) -> ModuleDirectory:
        """Return the items of a module. Modules with the same source share them."""
        if module not in self._modules:
            relative = self.module_path(module)
            if relative not in self._directories:
                path = (self.directory / relative).resolve()
                name = hashlib.sha256(os.fsencode(relative)).hexdigest()[:16]
                cache = self.data / "kl" / "cache" / name
                self._directories[relative] = ModuleDirectory(path, cache, tofu=self.is_tofu)
            self._modules[module] = self._directories[relative]
        return self._modules[module]

    @cached_property
    def modules(self) -> list[str]:
        """Return the modules that are called. modules.json may have older ones."""
        found = [""]
        for module in found:
            found += [child(module, call) for call in self.module(module).keys("module")]
        return found

    @cached_property
    def unreadable(self) -> list[str]:
        """Return file and line of each file that kl cannot parse."""
        locations = []
        for module in self.modules:
            for file in self.module(module).files:
                if file.bad_line:
                    path = Path(self.module_path(module), file.name)
                    locations.append(f"{path}:{file.bad_line}")
        return list(dict.fromkeys(locations))

    @cached_property
    def unknown(self) -> str | None:
        """Describe the first syntax that kl does not know (syntax/language.py), in any module."""
        for module in self.modules:
            for file in self.module(module).files:
                for line, description in file.unknown:
                    path = Path(self.module_path(module), file.name)
                    return f"kl does not know {description} at {path}:{line}"
        return None

    def unknown_reads(self, node: Node) -> list[str]:
        """Return the unknown names that an item uses, such as "symbols.lib" or "a::b::c"."""
        types, names = self.module(node.module).unknown_types, []
        for item in self.items(node):
            names += item.unknown_calls
            names += [each.key for each in item.needs if each.key.partition(".")[0] in types]
        return names

    def libraries(self) -> list[InstalledModule]:
        """Return the entries of modules.json that belong to unknown blocks."""
        return [library for module in self.modules for library in self.libraries_of(module)]

    def libraries_of(self, module: str) -> list[InstalledModule]:
        """Return what `init` has installed for the unknown blocks of a module.

        OpenTofu lists the library of `symbols "a"` as "symbols:a", and those that it imports below
        that key. modules.json may also have libraries whose block is gone.
        """
        directory, prefix = self.module(module), f"{module}." if module else ""
        sources = [directory.sources[file.name] for file in directory.files_of(UNKNOWN_BLOCKS)]
        found = []
        for key, entry in self.installed.items() if sources else ():
            kind, _, label = key.removeprefix(prefix).partition(".")[0].partition(":")
            is_declared = any(label.encode() in source for source in sources)
            if key.startswith(prefix) and kind in directory.unknown_types and label and is_declared:
                found.append(entry)
        return found

    def location(self, node: Node) -> str:
        """Return file and line of an item, or of its last override."""
        directory = self.module(node.module)
        name, start = directory.files_of(node.key)[-1].name, self.items(node)[-1].start
        line = directory.sources[name].count(b"\n", 0, start) + 1
        return f"{Path(self.module_path(node.module), name)}:{line}"

    def nodes(self, *kinds: str, below: str = "") -> list[Node]:
        """Return the nodes of some kinds, or of all kinds, in and below the module `below`."""
        found = []
        for module in self.modules:
            if not below or covers(Node(below), Node(module)):
                keys = self.module(module).keys(*kinds)
                found += [Node(module, key) for key in keys]
        return found

    def nodes_at(self, path: Path, line: int) -> set[Node]:
        """Return the items at a line of a file, in each module that has this file."""
        found = set()
        for module in self.modules:
            directory = self.module(module)
            for file in directory.files:
                if Path(self.module_path(module), file.name) != path:
                    continue
                source = directory.sources[file.name]
                lines = source.splitlines(keepends=True)
                start, end = sum(map(len, lines[: line - 1])), sum(map(len, lines[:line]))
                items = (item for item in file.items() if item.start < end and start < item.end)
                found |= {Node(module, item.key) for item in items}
        return found

    @cached_property
    def objects(self) -> list[Node]:
        """Return all resources and data sources."""
        return self.nodes(*OBJECTS)

    def root(self, *kinds: str) -> list[Node]:
        """Return the nodes of some kinds in the root module."""
        return [Node("", key) for key in self.module("").keys(*kinds)]

    def items(self, node: Node) -> list[Item]:
        """Return an item with its overrides."""
        return self.module(node.module).items(node.key)

    def fact(self, node: Node, name: str) -> str | None:
        """Return a fact of an item (`Item.fact`). The last override wins."""
        for item in reversed(self.items(node)):
            if item.facts and (text := item.fact(name)) is not None:
                return text
        return None

    def find_uncuttable(self, node: Node) -> str | None:
        """Return why an item may mean something else in a copy, as the end of a sentence."""
        # Only OpenTofu lets such a template read files, whose paths kl could not rewrite.
        if self.is_tofu and any("templatestring" in item.impure_calls for item in self.items(node)):
            return "renders a template whose text is unknown"
        return self.fact(node, "uncuttable")

    def repetition(self, node: Node) -> str:
        """Return "count" or "for_each" if a block has instances with keys."""
        for name in ("count", "for_each"):
            if self.fact(node, name) is not None:
                return name
        return ""

    def __contains__(self, node: Node) -> bool:
        return self._is_called(node.module) and (
            not node.key or node.key in self.module(node.module)
        )

    def _is_called(self, module: str) -> bool:
        """This reads only the callers, so it also works while modules are being found."""
        if module not in self._called:
            self._called[module] = parent(module) in self
        return self._called[module]

    def closure(
        self, start: Iterable[Node], *, order: bool = False, guesses: bool = True
    ) -> set[Node]:
        """Return the nodes with their direct and indirect dependencies. See `edges`."""
        found: set[Node] = set()
        self.add_needs(found, start, order=order, guesses=guesses)
        return found

    def add_needs(
        self, known: set[Node], start: Iterable[Node], *, order: bool = False, guesses: bool = True
    ) -> None:
        """Add the nodes in `start` and all their dependencies to `known`."""
        todo = [node for node in start if node not in known]
        known.update(todo)
        while todo:
            for node, _ in self.edges(todo.pop(), order=order, guesses=guesses):
                if node not in known:
                    known.add(node)
                    todo.append(node)

    def needs_beside_resources(self, start: Iterable[Node]) -> set[Node]:
        """Return the nodes and their dependencies, without resources and what only those need."""
        start = list(start)
        resources = {node for node in self.closure(start) if node.kind == "resource"}
        found = set(resources)  # the search stops at these
        self.add_needs(found, start, guesses=False)
        return found - resources

    def edges(
        self, node: Node, *, order: bool = False, guesses: bool = True, items: Sequence[Item] = ()
    ) -> list[Edge]:
        """Return a node's direct dependencies.

        With `order`, they include every node that Terraform finishes first, even if it supplies no
        value. With `guesses`, they include text that only looks like a reference (`Item.guesses`).
        `items` replaces the text of the node.
        """
        module, found = node.module, []
        if module:
            call = parent(module)
            found.append((call, ALL))
            if node.kind == "var":
                argument = Node(call.module, f"{call.key}({node.name})")
                found += [(argument, ALL)] if argument in self else []
        if order and node in self._imports:
            found += [(statement, ORDER) for statement in self._imports[node]]
        for item in items or self.items(node):
            for reference in item.needs + item.guesses if guesses else item.needs:
                found += self.resolve(module, reference, order=order)
            for reference in item.waits_for:
                # In depends_on, an instance of a module means the whole module.
                found += [
                    (other, ORDER) for other, _ in self.resolve(module, reference, order=True)
                ]
            for name in item.providers:
                found += [(other, ALL) for other in self.providers.resolve(module, name)[1]]
        return found

    @cached_property
    def _imports(self) -> dict[Node, list[Node]]:
        """Return the import blocks of each resource. OpenTofu does not wait for them."""
        found: dict[Node, list[Node]] = {}
        for statement in () if self.is_tofu else self.nodes("import"):
            text = (self.fact(statement, "to") or "").removeprefix("${").removesuffix("}")
            found.setdefault(node_of(text, statement.module), []).append(statement)
        return found

    def resolve(self, module: str, reference: Reference, *, order: bool = False) -> list[Edge]:
        """Return the edges of a reference. A name that `for` binds has none."""
        node, directory = Node(module, reference.key), self.module(module)
        if reference.key not in directory:
            is_unknown = reference.key.partition(".")[0] in directory.unknown_types
            return [(Node(module, UNKNOWN_BLOCKS), ALL)] if is_unknown else []
        if not reference.key.startswith("module."):
            return [(node, self._attribute(node, reference) if node.is_object else ALL)]
        inner, name = node.called_module, self._attribute(node, reference)
        is_one_output = f"output.{name}" in self.module(inner)
        outputs = [f"output.{name}"] if is_one_output else self.module(inner).keys("output")
        found = [(node, ALL), *((Node(inner, key), ALL) for key in outputs)]
        # Terraform waits for the whole module after a computed index or a splat, as in
        # `module.a[var.i].id`. With a constant index, it waits only for the named output.
        if order and (not is_one_output or reference.first in ("[]", "*")):
            found += [(other, ORDER) for other in self.everything(inner)]
        return found

    def _attribute(self, node: Node, reference: Reference) -> str:
        """Return the one attribute or output that a reference plainly reads, or ALL.

        `first` and `second` are the steps after the address of the block: a name, "[0]" for any
        constant index, "[]" for a computed one, "*" for a splat, or "" for anything else.
        """
        repetition, name = self.repetition(node), reference.first
        if name == "*" and repetition == "for_each":
            return ALL
        if repetition or name == "*":
            name = reference.second
        return ALL if name in ("", "[]", "[0]") else name

    def everything(self, module: str) -> list[Node]:
        """Return the nodes that Terraform finishes before a module is done, even unused inputs."""
        return self.nodes(*OBJECTS, "ephemeral", "var", "local", "output", "module", below=module)
