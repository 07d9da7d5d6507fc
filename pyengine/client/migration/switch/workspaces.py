"""Replace terraform.workspace, which is always "default" with the http backend, by a variable.

After `kl migrate switch`, each Terraform workspace is a separate state. A resource name that is
built from terraform.workspace would change, and Terraform might replace the resource. So each *use*
in a root module becomes a variable with the former name. The `require_` functions refuse the switch
where that cannot work: in child modules, and in destroy-time provisioners.

The edits change the length of lines, so `terraform fmt` may afterwards realign comments.

`selecting_scripts` finds the scripts that the user must adapt afterwards.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.items import UnreadableError
from pyengine.client.configuration.syntax.native_syntax import NativeElement, NativeFile
from pyengine.client.migration.switch.files import ConfigurationFile, Files
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import configuration_files, data_directory

FindBinary = Callable[[Path], TerraformBinary]
_USE: Final = re.compile(rb"(?<![\w.-])(?:terraform|tofu)\s*\.\s*(?:workspace|env)(?![\w-])")
# Text that ends inside ${...} or %{...}.
_OPEN_INTERPOLATION: Final = re.compile(rb'(?<![$%])[$%]\{[^}"]*\Z')
# The parser takes this escaped text for an interpolation.
_ESCAPED: Final = re.compile(rb"(?:\$\$\$|%%%)\{[^{}]*")
_REGISTRY: Final = re.compile(r"^registry\.(?:terraform\.io|opentofu\.org)/")
_ON_DESTROY: Final = re.compile(rb'\bwhen"?\s*[=:]\s*"?destroy\b')
_SCRIPT_SUFFIXES: Final = (
    "",
    ".sh",
    ".bash",
    ".mk",
    ".ps1",
    ".py",
    ".rb",
    ".groovy",
    ".yml",
    ".yaml",
)
_SELECTS_STATE: Final = re.compile(
    rb"\bworkspace[\"', ]+(?:select|new)\b|\bTF_WORKSPACE\b|-backend-config\b"
    rb"|(?m:^[ -]*workspace: )"  # atlantis.yaml
)
_LARGEST_SCRIPT: Final = 1_000_000  # bytes


def files_with_uses(directory: Path, files: Files) -> list[ConfigurationFile]:
    """Return the files of one module that use terraform.workspace. Raises CannotSwitchError."""
    found = []
    for path in configuration_files(directory):
        if _USE.search(path.read_bytes()):
            try:
                found.append(files.configuration(path))
            except UnreadableError:
                raise CannotSwitchError(f"{os.path.relpath(path)} has a syntax error") from None
    return [file for file in found if _uses(file)]


def require_replaceable(file: ConfigurationFile, directory: Path) -> None:
    """Raise CannotSwitchError if a root module's file has a use where a variable does not work."""
    for start, _ in _uses(file):
        if isinstance(file.parsed, NativeFile):
            block = _element_at(file.parsed.elements(), start)
            member = _element_at(block.members(), start)
            # A resource's `connection` block applies to all its provisioners.
            scope = block if member.name == "connection" else member
            is_refused = member.is_block and bool(_ON_DESTROY.search(scope.strings()))
        else:
            # In JSON, any destroy-time provisioner in the file counts.
            is_interpolated = _OPEN_INTERPOLATION.search(file.source[:start])
            is_refused = not is_interpolated or bool(_ON_DESTROY.search(file.source))
        if is_refused:
            reason = "where a variable may not work, as in a destroy-time provisioner"
            raise CannotSwitchError(
                f"{_describe(file, start, directory)} {reason}", Cause.WORKSPACE
            )


def replace_uses(file: ConfigurationFile, variable: str) -> None:
    """Add an edit for each use of terraform.workspace in a file."""
    file.edits += [(start, end, f"var.{variable}".encode()) for start, end in _uses(file)]


def require_no_use_in_modules(configuration: Configuration, files: Files) -> None:
    """Raise CannotSwitchError if a child module uses terraform.workspace."""
    modules = {configuration.module(name).path: name for name in configuration.modules[1:]}
    modules.pop(configuration.directory, None)  # stands for the modules that are not downloaded
    for path, module in modules.items():
        for file in files_with_uses(path, files):
            is_download = path.is_relative_to(configuration.data.resolve())
            offset, _ = _uses(file)[0]
            use = _describe(file, offset, path if is_download else configuration.directory)
            reason = f"{use} in a child module, {show(Node(module))}; pass a variable instead"
            raise CannotSwitchError(reason, Cause.WORKSPACE)


def require_no_use_in_downloads(checkout: Checkout, find_binary: FindBinary) -> None:
    """Raise CannotSwitchError if a remote module uses terraform.workspace, or cannot be fetched.

    Unless the right versions are installed, `terraform get` downloads the modules into a temporary
    directory.
    """
    directory = checkout.directory
    with suppress(KilolockError, OSError):  # a nested module is not installed
        installed = Configuration(directory, data_directory(directory), tofu=True)
        if all(_is_current(checkout, installed, module) for module in checkout.remote):
            require_no_use_in_modules(installed, Files())
            return

    with TemporaryDirectory() as data:
        try:
            find_binary(directory).output(["get"], variables={"TF_DATA_DIR": data})
            require_no_use_in_modules(Configuration(directory, Path(data), tofu=True), Files())
        except KilolockError as exc:
            reason = f"its remote modules may use terraform.workspace, and {exc.message}"
            raise CannotSwitchError(reason, Cause.WORKSPACE) from exc


def selecting_scripts(top: Path, with_new_variable: Collection[Path]) -> Iterator[Path]:
    """Yield the scripts and workflows that select a workspace or a backend's settings.

    Also yield the tests and queries of the root modules `with_new_variable`, which must now set it.
    """
    for directory, subdirectories, names in os.walk(top):
        subdirectories[:] = sorted(
            set(subdirectories) - {".git", ".terraform", ".venv", "node_modules"}
        )
        for path in (Path(directory, name) for name in sorted(names)):
            with suppress(OSError):
                is_script = path.suffix in _SCRIPT_SUFFIXES and path.is_file()
                is_small_script = is_script and path.stat().st_size < _LARGEST_SCRIPT
                is_test = path.match("*.tftest.*") or path.match("*.tfquery.*")
                is_affected = is_test and any(
                    parent in with_new_variable for parent in path.parents[:2]
                )
                if is_affected or (is_small_script and _SELECTS_STATE.search(path.read_bytes())):
                    yield path


def _is_current(checkout: Checkout, installed: Configuration, module: str) -> bool:
    """Return whether a module is installed with exactly the source and version that its call has.

    A range of versions is never current: a pipeline's `init` takes the newest.
    """
    source, version = checkout.source_of(module)
    found = installed.installed.get(module)
    if found is None or str(version).lstrip("= ") != found.version:
        return False
    return source in (found.source, _REGISTRY.sub("", found.source))


def _uses(file: ConfigurationFile) -> list[tuple[int, int]]:
    """Return the byte ranges of terraform.workspace. In native syntax, only references count."""
    spans = [match.span() for match in _USE.finditer(file.source)]
    if not isinstance(file.parsed, NativeFile):
        return spans

    escapes = [range(*match.span()) for match in _ESCAPED.finditer(file.parsed.text)]
    references = []
    for start, end in spans:
        is_escaped = any(start in escape for escape in escapes)
        if not is_escaped and start in file.parsed.starts:
            references.append((start, end))
    return references


def _element_at(elements: Iterable[NativeElement], offset: int) -> NativeElement:
    return next(element for element in elements if element.start <= offset < element.end)


def _describe(file: ConfigurationFile, offset: int, directory: Path) -> str:
    line = file.source.count(b"\n", 0, offset) + 1
    return f"{os.path.relpath(file.path, directory)}:{line} uses terraform.workspace"
