"""Resolve `-f` and `-target` to the first scope of a plan.

strategy.py starts with this scope, and may widen it after it has seen a plan. `-f FILE` selects the
blocks that the file declares. If the file only supplies values, as a variable file or a template
does, it selects the blocks that read them.

An orphan is *deleted* unless a `moved` block leads it to an existing block, and *announced* if a
`removed` block covers it. A colleague may have added it in a newer checkout, so it is selected only
if a target or a selected block covers its address. The name of a deleted file is not enough.

If the state is encrypted or a file is unreadable, kl cannot list the orphans, and `orphans.unknown`
has the reason. Targets are then accepted unchecked.
"""

import os
import shlex
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from pyengine.client import git
from pyengine.client.configuration.cutting.cut import Scope
from pyengine.client.configuration.files.input_files import users_of_file
from pyengine.client.configuration.syntax.addresses import (
    Node,
    Target,
    child,
    covers,
    is_root_output,
    parent,
    parse_target,
    show,
)
from pyengine.client.configuration.syntax.directory import File, read_file
from pyengine.client.configuration.syntax.expressions import CONFIGURATION
from pyengine.client.configuration.syntax.items import OBJECTS, STATEMENTS, kind_of
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.reverts.messages import advise_update
from pyengine.client.planning.scoping.hints import as_targets, names
from pyengine.client.planning.scoping.orphans import Orphans
from pyengine.errors import KilolockError

# Items that give values to others.
_INPUTS: Final = ("local", "var", "output", "argument", "passed", "provider", "required", "data")


class Selection:
    """Collects the blocks that the user's files and addresses select."""

    def __init__(
        self, root: RootModule, variables: Variables, orphans: Orphans, flags: Sequence[str]
    ) -> None:
        self._root, self._configuration = root, root.configuration
        self._variables, self._orphans, self._flags = variables, orphans, flags
        self._nodes: set[Node] = set()
        self._instances: set[Node] = set()  # blocks of which a target names some instances
        # The addresses that nodes cannot express: instances, and those that kl cannot check.
        self._targets: list[Target] = []
        # The local values, variables and the like that may have been edited, too. The blocks that
        # read them are reported as affected, and join the scope only with -with-dependents.
        self.inputs: set[Node] = set()

    def select(self, files: Sequence[str], targets: Sequence[Target]) -> Scope:
        """Return the scope. Raises KilolockError if a file or an address selects nothing."""
        deleted = [name for name in files if not self._add_file(name)]
        # Existing blocks come first, because the old address of a move needs its destination.
        for target in sorted(targets, key=lambda target: target.node not in self._configuration):
            self._add_target(target)
        for name in deleted:
            self._require_named(name)
        chosen = self._nodes | self._instances
        removed = chosen & self._orphans.all
        removed.update(
            each for each in filter(is_root_output, chosen) if each not in self._configuration
        )
        # A module can pass a value from its variables straight to its outputs.
        self.inputs.update(node for node in chosen if node.kind == "var")
        if not chosen and not self._targets:
            message = self._orphans.unknown or "nothing in the configuration reads it"
            if self._orphans.deleted:
                message += f"; {self._removal_hint(self._orphans.deleted)}"
            raise _invalid(f"{', '.join(files)} has no resources, and {message}")
        destroyed = [node for node in removed if not self._orphans.is_announced(node)]
        if first := self._orphans.dependents(destroyed) & self._orphans.deleted - removed:
            advice = self._advise_update(first) or f"add {as_targets(first)}"
            raise _invalid(f"{names(first)} must be destroyed first; {advice}")
        return Scope(
            frozenset(chosen - removed),
            frozenset(removed),
            targets=tuple(self._targets),
            partial=frozenset(self._instances - self._nodes),
        )

    def _add_target(self, target: Target) -> None:
        found = self._below(target.node)
        if not found and is_root_output(target.node):
            found = self._orphans.outputs & {target.node}
        moves: set[Node] = set()
        for orphan in (node for node in self._orphans.all if covers(target.node, node)):
            # The old address of a `moved` block can be planned only with its destination.
            missing = self._orphans.destinations(orphan) - self._nodes - found
            if missing:
                moves |= missing
            else:
                found.add(orphan)
        if not found and not self._orphans.unknown:
            raise KilolockError(
                "address_not_found",
                f"{target.text} has moved; use {as_targets(moves)}"
                if moves
                else f"{target.text} is neither in the configuration nor in the state",
            )
        (self._instances if target.has_key else self._nodes).update(found)
        if target.has_key or self._orphans.unknown:
            self._targets.append(target)

    def _add_file(self, name: str) -> bool:
        """Add the blocks that a file declares, or that read it.

        Returns False for a configuration file that does not exist, which the caller must check.
        """
        configuration = self._configuration
        path = Path(os.path.abspath(configuration.directory / name))  # noqa: PTH100 - it may be a link
        if path.is_dir():
            raise _invalid(f"{name!r} is a directory; -f takes files")
        if declared := self._declarations(path):
            for module, file in declared:
                self._add_declared(name, module, file)
        elif path.name == ".terraform.lock.hcl" and path.parent == configuration.directory:
            self._nodes.update(configuration.objects)
        elif path.resolve() in self._variables.files | self._variables.unreadable:
            self._add_variables(name, path.resolve())
        elif not path.exists() and name.endswith(CONFIGURATION):
            return False
        else:
            self._add_data_file(name, path)
        return True

    def _declarations(self, path: Path) -> list[tuple[str, File]]:
        """Return a configuration file in each module that has it, also under a link's name."""
        real, found = path.resolve(), []
        for module in self._configuration.modules:
            directory = self._configuration.module(module)
            for file in directory.files:
                own = directory.path / file.name
                if own == real or (own.is_symlink() and own.resolve() == real):
                    found.append((module, file))
        return found

    def _add_declared(self, name: str, module: str, file: File) -> None:
        """Add a file's blocks. If it has no objects or module calls, add their dependents too."""
        if file.bad_line:
            raise _invalid(f"cannot read {name}:{file.bad_line}; check it with terraform validate")
        nodes = {Node(module, key) for key in file.all_keys}
        self._add_nodes(nodes)
        inputs = {node for node in nodes if node.kind in (*_INPUTS, "ephemeral")}
        if file.keys.keys() & {*OBJECTS, "module"}:
            self.inputs |= inputs
        else:
            self._add_dependents(inputs)

    def _add_nodes(self, nodes: Iterable[Node]) -> None:
        for node in nodes:
            kind = node.kind
            if kind == "module":
                self._nodes |= self._below(Node(node.called_module))
                if self._configuration.unreadable:
                    self._targets.append(parse_target(show(node)))
            elif kind in STATEMENTS:
                self._add_statement(node)
            elif kind in (*OBJECTS, "check") or is_root_output(node):
                self._nodes.add(node)

    def _add_statement(self, statement: Node) -> None:
        """Add the addresses that a `moved`, `import` or `removed` block names."""
        statements, orphans = self._root.statements, self._orphans
        self._nodes.add(statement)
        # `ends` has its `from` and `to`. `later` adds the addresses to which those move in turn.
        for end in statements.later(statements.ends[statement].values()):
            self._nodes |= self._below(end)
            if orphans.unknown:
                self._targets.append(parse_target(show(end)))
        for orphan in orphans.deleted:
            if orphans.is_announced(orphan):
                naming_orphan = statements.about(statements.later([orphan]))
                if statement in naming_orphan:
                    self._nodes.add(orphan)

    def _add_variables(self, name: str, path: Path) -> None:
        """Add the blocks that read the variables which a variable file sets."""
        if path in self._variables.unreadable:
            raise _invalid(f"cannot read {self._variables.unreadable[path]}")
        declared = self._configuration.root("var")
        self._add_dependents(
            {node for node in declared if node.name in self._variables.files[path]}
        )
        # A line that was deleted from the file leaves no trace.
        files = list(self._variables.files)
        still_assigned: set[str] = set()  # by this file, or by one that overrides it
        for file in files[files.index(path) :]:
            still_assigned.update(self._variables.files[file])
        self.inputs.update(node for node in declared if node.name not in still_assigned)
        if not self._variables.files[path]:
            self._root.reporter.notice(f"{name} sets no variables")

    def _add_data_file(self, name: str, path: Path) -> None:
        if name.endswith((".tfvars", ".tfvars.json")):
            flag = shlex.quote(f"-var-file={name}")
            raise _invalid(
                f"Terraform does not load {name}; add {flag}"
                if path.exists()
                else f"{name} does not exist; name the file that declares its variables"
            )
        if name.endswith(CONFIGURATION):
            raise _invalid(f"{name} is not a file of this configuration")
        found = users_of_file(self._configuration, self._variables, path)
        if not found and not path.exists() and git.last_content(path) is None:
            raise _invalid(f"{name} does not exist")
        if not found:
            self._root.reporter.notice(f"no block was found that reads {name}")
        elif not path.exists():
            self._root.reporter.notice(
                f"{name} does not exist; planning the blocks that would read it"
            )
        self._add_nodes(found)
        self._add_dependents({node for node in found if node.kind != "resource"})

    def _add_dependents(self, inputs: set[Node]) -> None:
        self._add_nodes(self._root.dependents.reach(inputs))

    def _require_named(self, name: str) -> None:
        """Raise with the flags that destroy a deleted file's resources, unless they were given."""
        path, gone = self._configuration.directory / name, self._orphans.deleted
        content = git.last_content(path)
        if content is not None:
            had = self._addresses_in(path, content)
            gone = {node for node in gone if any(covers(address, node) for address in had)}
            # An override file leaves its blocks behind.
            self._add_nodes(node for node in had if node.is_object and node in self._configuration)
            self.inputs.update(node for node in had if node.key and node in self._configuration)
            if unnamed := gone - self._nodes:
                hint = f"to destroy its resources, add {as_targets(unnamed)}"
                raise _invalid(f"{name} was deleted; {self._advise_update(unnamed) or hint}")
        elif gone.isdisjoint(self._nodes):
            raise _invalid(
                f"{name} does not exist" + (f"; {self._removal_hint(gone)}" if gone else "")
            )

    def _addresses_in(self, path: Path, content: bytes) -> list[Node]:
        """Return the addresses that a deleted file declared, in each module with its directory."""
        keys = read_file(path.name, content).all_keys
        found = []
        for module in self._configuration.modules:
            if self._configuration.module(module).path == path.parent.resolve():
                for key in keys:
                    is_call = kind_of(key) == "module"
                    found.append(Node(child(module, key)) if is_call else Node(module, key))
        return found

    def _below(self, address: Node) -> set[Node]:
        """Return the nodes that an address covers. A module includes its validations and checks."""
        configuration = self._configuration
        if address not in configuration:
            return set()
        if address.key:
            return {address}
        call = parent(address.module)
        arguments = configuration.module(call.module).keys("argument")
        return {
            *configuration.everything(address.module),
            *configuration.nodes("check", "argument", below=address.module),
            *(Node(call.module, key) for key in arguments if key.startswith(f"{call.key}(")),
        }

    def _removal_hint(self, orphans: set[Node]) -> str:
        """Name resources that no file has, with the flags for them."""
        hint = f"to destroy those that you deleted, use: {as_targets(orphans)}"
        return (
            "some resources in the state have no block (deleted here, or added by a change that"
            f" this checkout lacks); {self._advise_update(orphans) or hint}"
        )

    def _advise_update(self, orphans: set[Node]) -> str | None:
        return advise_update(self._root, self._flags, blocks=orphans)


def _invalid(message: str) -> KilolockError:
    return KilolockError("invalid_request", message)
