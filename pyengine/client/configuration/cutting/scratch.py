"""Write a cut configuration into a scratch directory where Terraform can plan it.

A cut (cut.py) has only the items that a plan needs. That makes the plan fast. FallbackError means
that the copy might plan differently than the real directory, and must not be used.

The root module's copy is in a *shadow*, a tree of symbolic links in which relative paths still lead
to the real files. Each module call gets its own copy of the module, since two calls may need
different parts of it.
"""

import os
import re
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Final

import msgspec

from pyengine.client.configuration.cutting.cut import Cut
from pyengine.client.configuration.cutting.shadow import ShadowTree
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.directory import File, read_file
from pyengine.client.configuration.syntax.installed import write_installed
from pyengine.client.configuration.syntax.items import UNKNOWN_BLOCKS, FallbackError
from pyengine.client.configuration.syntax.json_syntax import JsonFile
from pyengine.client.configuration.syntax.native_syntax import Edit, NativeFile, blank, edited
from pyengine.client.configuration.values.data_files import matches
from pyengine.hcl.quoting import quoted

_OVERRIDE: Final = "~kl_override.tf"  # the last one in Terraform's order
_VERSIONS: Final = "~kl_versions.tf"
# No provider has this argument, so a block with it is an error if Terraform uses the block.
CUT_PROVIDER: Final = "kl_cut_this_provider"
_RELATIVE_CONFIGURATION: Final = rb'"/^[^/~].*\\.(tf|tofu)(\\.json)?$/"'
# An expression whose value and type are known only after an apply.
UNKNOWN: Final = "jsondecode(timestamp())"
_VARIABLE: Final = re.compile(rb"var\.[\w-]+")


class Scratch:
    """A cut configuration on disk. `data` is its TF_DATA_DIR."""

    def __init__(
        self,
        configuration: Configuration,
        cut: Cut,
        pinned: AbstractSet[Node],
        directory: Path,
        *,
        allows_destroy: bool = False,
    ) -> None:
        """Write the cut below a temporary directory. Raises FallbackError.

        `pinned` has the dependencies with pending changes that the user did not ask for. They get
        `ignore_changes = all`, so that the plan does not update them. `allows_destroy` turns
        `prevent_destroy` off.
        """
        self._configuration, self._keep = configuration, cut.keep
        self.data, self._modules = directory / "data", directory / "modules"
        self.shadow = ShadowTree(
            configuration.directory, directory / "root", configuration.module("").sources
        )
        # An `external` program could detect the symlinks, so it runs in the real directory.
        self.redirected = {
            node
            for node in cut.keep
            if node.key.startswith("data.external.")
            and configuration.fact(node, "working_dir") is None
        }
        # The keys of the items to write, for each module that gets a copy.
        self._kept: dict[str, set[str]] = {"": set()}
        # A provider block that seems unused is replaced by one that fails if Terraform uses it.
        # Without any block, Terraform would silently configure the provider from the environment.
        self._stubs = {
            node
            for node in cut.unused_providers
            if node.kind == "provider" and not configuration.providers.is_empty(node)
        }
        for node in cut.keep | cut.unused_providers - self._stubs:
            self._kept.setdefault(node.module, set()).add(node.key)
            if node.kind == "module":
                self._kept.setdefault(node.called_module, set())
        for module in self._kept:
            self.copy_of(module).mkdir(parents=True, exist_ok=True)
            for file in configuration.module(module).files:
                (self.copy_of(module) / file.name).write_bytes(self._cut(module, file))
        self._write_overrides(cut, pinned, allows_destroy=allows_destroy)
        self._write_data()

    def with_real_paths(self, output: bytes) -> bytes:
        """Replace the paths of module copies in Terraform's messages with the real ones."""
        copies = re.escape(os.fsencode(self._modules))

        def real(match: re.Match[bytes]) -> bytes:
            module = self._configuration.installed.get(os.fsdecode(match[1]))
            return os.fsencode(f"{module.dir}/") if module else match[0]

        return re.sub(copies + rb"/([^/\s]+)/", real, output)

    def copy_of(self, module: str) -> Path:
        """Return the directory with the cut files of a module."""
        return self._modules / module if module else self.shadow.root

    def append(self, module: str, text: str) -> None:
        """Add blocks to a module, in which paths mean the same as in the real directory."""
        name = max(self._plain_files(module), default=_VERSIONS)
        if not module and name == _VERSIONS:
            self.require_unseen(name)
        source = text.encode()
        parsed = read_file(name, source)
        if parsed.bad_line:
            raise FallbackError("kl cannot copy an expression")
        with (self.copy_of(module) / name).open("ab") as file:
            file.write(edited(source, self._path_edits(module, parsed)))

    def _plain_files(self, module: str) -> list[str]:
        """Return the files to which kl can append. `fileset` could list a new one."""
        files = self._configuration.module(module).files
        return [file.name for file in files if not file.is_json and "override" not in file.name]

    def make_unknown(self, variables: AbstractSet[Node]) -> None:
        """Replace the references to some root variables, which the cut lacks, with unknown values.

        A reference that this misses, as in a JSON file, makes the plan fail.
        """
        names = {variable.key.encode() for variable in variables}
        for file in self._configuration.module("").files:
            if file.is_json or not names:
                continue
            copy = self.copy_of("") / file.name
            source = copy.read_bytes()
            found = (_VARIABLE.match(source, start) for start in NativeFile(source).starts)
            spans = (match.span() for match in found if match and match[0] in names)
            copy.write_bytes(edited(source, ((*span, UNKNOWN.encode()) for span in spans)))

    def set_keys(self, node: Node, keys: AbstractSet[int | str | None]) -> None:
        """Override the `count` or `for_each` of a block or a call. `each.value` is unknown."""
        if self._configuration.repetition(node) == "count":
            line = f"count = {len(keys)}"
        else:
            entries = sorted(f"{quoted(str(key))} = {UNKNOWN}" for key in keys)
            line = f"for_each = {{{', '.join(entries)}}}"
        labels = f'"{node.name}"' if node.kind == "module" else f'"{node.type}" "{node.name}"'
        if not node.module:
            self.require_unseen(_OVERRIDE)
        with (self.copy_of(node.module) / _OVERRIDE).open("a", encoding="utf-8") as file:
            file.write(f"{node.kind} {labels} {{\n{line}\n}}\n")

    def _cut(self, module: str, file: File) -> bytes:
        """Return the text of a file without the cut items."""
        source, kept = self._configuration.module(module).sources[file.name], self._kept[module]
        kinds = [kind for kind, keys in file.keys.items() if not kept.isdisjoint(keys)]
        edits = list(self._path_edits(module, file))
        if file.is_json:
            starts = {item.start for item in file.items() if item.key not in kept}
            text = edited(source, edits + JsonFile(source).without(starts)) if kinds else b"{}"
            if module and re.search(rb"\bpath\s*\.\s*module\b", text):
                raise FallbackError(f"{file.name} computes with path.module in a JSON file")
            return text
        if not kinds:
            return b""
        if kinds == ["var"]:  # true of most files, whose other items then need no decoding
            gaps = []
            position = 0
            for item in file.items("var"):
                if item.key in kept:
                    gaps.append((position, item.start))
                    position = item.end
            gaps.append((position, len(source)))
        else:
            gaps = [(item.start, item.end) for item in file.items() if item.key not in kept]
        # An insertion at the very end of a gap belongs to the cut item.
        edits = [edit for edit in edits if not any(start < edit[0] <= end for start, end in gaps)]
        return edited(source, edits + [blank(source, *gap) for gap in gaps]).rstrip() + b"\n"

    def _path_edits(self, module: str, file: File) -> Iterator[Edit]:
        """Yield the edits that give paths the same meaning as in the real directory.

        - The result of `abspath` loses the shadow's prefix.
        - A file function whose computed path names a configuration file reads the uncut original.
        - `path.module` in a child module becomes a literal with the real path.
        """
        real = quoted(str(self._configuration.directory).replace("$", "$$") + "/$0").encode()
        # In file(abspath(x)) both end at the same byte, and abspath closes first.
        for kind, start, end in sorted(file.path_uses):
            if kind != "module":
                yield start, start, b"replace("
            if kind == "abspath":
                yield end, end, b', %s, "")' % quoted(str(self.shadow.top)).encode()
            elif kind == "file":  # a computed path may name a file that was cut
                yield end, end, b", %s, %s)" % (_RELATIVE_CONFIGURATION, real)
            elif module:
                text = quoted(self._configuration.module_path(module)).encode()
                yield start, end, msgspec.json.encode(text.decode())[1:-1] if file.is_json else text

    def _write_overrides(
        self, cut: Cut, pinned: AbstractSet[Node], *, allows_destroy: bool
    ) -> None:
        """Write kl's additions: overrides, the cut modules' version limits, and provider stubs."""
        configuration = self._configuration
        texts: dict[tuple[str, str], list[str]] = {}
        unprotected = {node for node in cut.keep if allows_destroy and node.kind == "resource"}
        for node in sorted(cut.create_first | pinned | self.redirected | unprotected):
            lines = ["create_before_destroy = true"] if node in cut.create_first else []
            lines += ["prevent_destroy = false"] if node in unprotected else []
            lines += ["ignore_changes = all"] if node in pinned else []
            lines = ["lifecycle {", *lines, "}"]
            if node in self.redirected:
                lines = [f"working_dir = {quoted(str(configuration.directory))}"]
            block = [f'{node.kind} "{node.type}" "{node.name}" {{', *lines, "}"]
            texts.setdefault((node.module, _OVERRIDE), []).extend(block)
        limits = {} if cut.only_evaluates else self._version_limits()
        plain = self._plain_files("")
        for version, module in limits.items():
            line = f'terraform {{ required_version = "{version}" }} # in {show(Node(module))}'
            texts.setdefault(("", max(plain, default=_VERSIONS)), []).append(line)
        for node in sorted(self._stubs):
            name = _VERSIONS if node.module else max(plain, default=_VERSIONS)
            texts.setdefault((node.module, name), []).extend(self._stub(node))
        for (module, name), lines in texts.items():
            if not module and name not in plain:
                self.require_unseen(name)
            with (self.copy_of(module) / name).open("a", encoding="utf-8") as file:
                file.write("\n".join([*lines, ""]))

    def _version_limits(self) -> dict[str, str]:
        """Return each `required_version` in the modules that are cut away, with its module.

        Those modules still limit which release may write the state. Raises FallbackError.
        """
        configuration = self._configuration
        limits = {}
        for module in configuration.modules:
            if module in self._kept:
                continue
            if Node(module, "terraform.language") in configuration:
                raise FallbackError(f"{show(Node(module))} has a language block")
            for item in configuration.items(Node(module, "terraform.required_version")):
                if version := item.fact("version"):
                    limits[version] = module
        return limits

    def _stub(self, provider: Node) -> list[str]:
        """Return the lines of a provider block that has only its name, and fails if it is used."""
        _, name, *alias = provider.key.split(".")
        lines = [f'alias = "{each}"' for each in alias]
        lines += ["for_each = {}"] if self._configuration.repetition(provider) else []
        return [f'provider "{name}" {{', *lines, f"{CUT_PROVIDER} = true", "}"]

    def require_unseen(self, name: str) -> None:
        """Raise FallbackError if `fileset` could list a file that kl adds to the root module."""
        configuration = self._configuration
        path = configuration.directory / name
        for node in self._keep:
            for item in configuration.items(node):
                for function, pattern in item.files:
                    if function == "fileset" and matches(configuration, node.module, pattern, path):
                        raise FallbackError(f"{show(node)} may list the files of the root module")

    def _write_data(self) -> None:
        """Link to the installed providers, and write modules.json for the cut modules."""
        (self.data / "modules").mkdir(parents=True)
        for entry in os.scandir(self._configuration.data):
            if entry.name not in ("modules", "terraform.tfstate", "kl"):
                (self.data / entry.name).symlink_to(entry.path)
        installed = [
            msgspec.structs.replace(module, dir=str(self.copy_of(key)) if key else ".")
            for key, module in self._configuration.installed.items()
            if key in self._kept
        ]
        for module, keys in self._kept.items():
            if UNKNOWN_BLOCKS in keys:
                installed += self._configuration.libraries_of(module)
        if installed:
            write_installed(self.data, installed)
