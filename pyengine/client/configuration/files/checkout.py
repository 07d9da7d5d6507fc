"""A configuration as a fresh checkout has it: with its local modules, and without `init`."""

import os
import posixpath
import re
from collections.abc import Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, child, parent, show
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.syntax.installed import InstalledModule
from pyengine.client.configuration.values.evaluation import UNKNOWN, Value, Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.hcl import literals
from pyengine.hcl.module_directory import uses_tofu
from pyengine.settings.backend_block import read_backend

LOCAL_SOURCE: Final = re.compile(r"\.\.?[/\\]")
# Parsed directories, by their path and by whether they were read for OpenTofu.
Directories = dict[tuple[Path, bool], ModuleDirectory]


class _NotDownloaded(ModuleDirectory):
    """A module without files. It stands for one that is remote, or that cannot be found."""

    def _read_stamps(self) -> dict[str, object]:
        return {}


class Checkout(Configuration):
    """A configuration whose modules are found by their `source`, and not in modules.json."""

    def __init__(
        self, directory: Path, flags: Sequence[str] = (), shared: Directories | None = None
    ) -> None:
        """Read the root module and its local modules.

        `flags` has the -var and -var-file flags. Checkouts with the same `shared` dictionary parse
        a common module only once.
        """
        # A plan checks the guess of the binary before it stores a receipt.
        super().__init__(directory, Path(os.devnull), tofu=uses_tofu(directory))
        self._flags, self._shared = flags, {} if shared is None else shared
        # The modules that `init` would download. They have no items here.
        self.remote: set[str] = set()
        # Describes a module whose source is unknown, or whose directory cannot be read.
        self.problem: str | None = None
        # Only a large directory gains from the cache, and a checkout without init gets no files.
        cache = directory / ".terraform" / "kl" / "cache"
        self._modules[""] = self._read(directory, cache / "checkout" if cache.is_dir() else None)
        self._add_calls("", [directory.resolve()])

    @cached_property
    def variables(self) -> Variables:
        """Return the assignments of the root variables."""
        return Variables(self.directory, self._flags)

    def backend(self, *, with_variables: bool = True) -> tuple[str, dict[str, Any]] | None:
        """Return the backend's type and arguments, in which OpenTofu allows variables."""
        if self._backend_block is None:
            return None
        kind, body = self._backend_block
        hidden = () if with_variables else self.module("").keys("var")
        values = Values(self, self.variables, given=dict.fromkeys(hidden, UNKNOWN))
        own = literals.Body(
            [entry for entry in body.entries if entry[0] != "workspaces"], body.expressions
        )
        arguments = values.of_body(own)
        for workspaces in body.blocks("workspaces"):  # of a cloud or remote block
            arguments["workspaces"] = values.of_body(workspaces)
        return kind, arguments

    def source_of(self, module: str) -> tuple[Value, Value]:
        """Return `source` and `version` of a module's call. See `Values.source_of`."""
        return self._values.source_of(module)

    @cached_property
    def _backend_block(self) -> tuple[str, literals.Body] | None:
        own = self.module("")
        names = (file.name for file in own.files if "terraform" in file.keys)
        return read_backend({name: own.sources[name] for name in names})

    @cached_property
    def _values(self) -> Values:
        return Values(self, self.variables)

    def _add_calls(self, module: str, callers: Sequence[Path]) -> None:
        """Read the modules that a module calls, directly or indirectly.

        `callers` has the directories of that module and of those above it, to detect a cycle.
        """
        for key in self.module(module).keys("module"):
            called = child(module, key)
            source, _ = self.source_of(called)
            is_local = isinstance(source, str) and LOCAL_SOURCE.match(source)
            path = self._locate(module, source) if is_local else ""
            self.installed[called] = InstalledModule(called, str(source), path)
            self._modules[called] = _NotDownloaded(self.directory, None, tofu=False)
            directory = self.directory / path
            if source is UNKNOWN:
                call = f"{show(Node(called))} at {self.location(parent(called))}"
                self.problem = f"the source of {call} cannot be evaluated"
            elif not is_local:
                self.remote.add(called)
            elif (
                not directory.is_dir() or directory.resolve() in callers
            ):  # a module may call itself
                self.problem = f"the directory of {show(Node(called))} cannot be read"
            else:
                self._modules[called] = self._read(directory.resolve())
                self._add_calls(called, [*callers, directory.resolve()])

    def _locate(self, caller: str, source: str) -> str:
        """Return the path of a local module. Terraform resolves links at each level."""
        joined = posixpath.normpath(f"{self.module_path(caller)}/{source}".replace("\\", "/"))
        return os.path.relpath(os.path.realpath(self.directory / joined), self.directory.resolve())

    def _read(self, path: Path, cache: Path | None = None) -> ModuleDirectory:
        if (path, self.is_tofu) not in self._shared:
            self._shared[path, self.is_tofu] = ModuleDirectory(path, cache, tofu=self.is_tofu)
        return self._shared[path, self.is_tofu]
