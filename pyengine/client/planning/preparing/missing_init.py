"""Run the `init` that one root module lacks, with the token that plain Terraform would not have.

Unlike -recursive (roots/running/initialization.py), this trusts the user's own `init`, and acts
only if something is evidently missing. It never replaces a recorded backend, and without input,
Terraform migrates no local state.
"""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import unquote

from pyengine.client.configuration.syntax.conversion import Value
from pyengine.client.configuration.syntax.installed import InstalledModule
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.evaluation import Values
from pyengine.client.configuration.values.variables import Variables
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from pyengine.client.reporter import Reporter
from pyengine.client.terraform.backend import RECORD
from pyengine.client.terraform.binary import TerraformBinary, find_binary
from pyengine.client.terraform.relay.plugins import satisfies
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import data_directory
from pyengine.provider.lockfile import read_lock_file
from pyengine.settings import load
from pyengine.settings.backend_block import written_backend


def initialize_checkout(
    reporter: Reporter,
    directory: Path,
    started_in: Path,
    options: Mapping[str, object],
    flags: Sequence[str],
) -> None:
    """Run the first `init` of a directory whose backend block is for Kilolock."""
    if (data_directory(directory) / RECORD).exists() or (directory / "terragrunt.hcl").exists():
        return
    written = written_backend(directory)
    if written is None:
        return
    # An empty block leaves its address to TF_HTTP_ADDRESS.
    settings = load(options, cwd=directory, backend_only=True, recorded={"address": None} | written)
    if settings.state_url:
        _initialize(reporter, find_binary(directory, started_in, settings), flags)


def install_missing(root: RootModule, request: Request) -> None:
    """Run `init` if a module call or a provider is new or has another version, as after a pull."""
    # A named scope does not need the providers of other blocks.
    needs_all_providers = request.is_plain or request.changed
    if _lacks_module(root, request.flags) or (needs_all_providers and _lacks_provider(root)):
        _initialize(root.reporter, root.binary, request.flags)
        vars(root).pop("configuration", None)  # it has the earlier list of modules


def advise_token(binary: TerraformBinary, output: bytes) -> str | None:
    """Say what the `init` needs that a failed plan has advised, such as one with -upgrade."""
    if "TF_HTTP_PASSWORD" in binary.variables and re.search(rb"(terraform|tofu)\s+init", output):
        return (
            f"only kl has your token, so for {binary.name} init, set TF_HTTP_PASSWORD to that"
            " token, and TF_HTTP_USERNAME to your name"
        )
    return None


def run_init(
    binary: TerraformBinary, flags: Sequence[str], variables: Mapping[str, str]
) -> tuple[int, bytes]:
    """Return the exit status and the output of `init`, with these environment variables added."""
    log = binary.data / "kl" / f"init-{os.getpid()}.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("w+b") as file:
        log.unlink()
        args = ["init", "-input=false", *flags]
        code = binary.run(
            args, None, {"TF_CLI_ARGS": None, **variables}, stdout=file, stderr=subprocess.STDOUT
        )
        if binary.interrupts:  # init handles signals only while it downloads
            raise KeyboardInterrupt
        file.seek(0)
        return code, file.read()


def _initialize(reporter: Reporter, binary: TerraformBinary, flags: Sequence[str]) -> None:
    reporter.notice(f"running {binary.name} init")
    # A module's source can use variables.
    for_init = [flag for flag in flags if flag.startswith(("-var", "-no-color"))]
    code, output = run_init(binary, for_init, {})
    if code:
        reporter.error_output(output)  # standard output may be JSON
        raise KilolockError("terraform_failed", f"{binary.name} init failed")


def _lacks_module(root: RootModule, flags: Sequence[str]) -> bool:
    try:
        configuration = root.configuration
        values = Values(configuration, Variables(root.directory, flags))
        return not all(
            _is_installed(configuration.installed[module], *values.source_of(module))
            for module in configuration.modules[1:]
        )
    except (KilolockError, OSError):
        return True


def _is_installed(installed: InstalledModule, source: Value, version: Value) -> bool:
    """Return whether a module seems to be the one that its call names. If not, Terraform fails."""
    is_constrained = isinstance(version, str) and version not in ("", installed.version)
    if is_constrained and not satisfies(installed.version, str(version)):
        return False
    return not isinstance(source, str) or _words(source) <= _words(installed.source)


def _words(source: str) -> set[str]:
    """Return the words that remain if Terraform expands a source, which may get another host."""
    words = re.findall(r"[\w-]+(?:\.[\w-]+)*", os.path.normpath(unquote(source)).lower())
    return {word.removesuffix(".git") for word in words if not word.endswith(".com")}


def _lacks_provider(root: RootModule) -> bool:
    try:
        locked = read_lock_file(root.directory) or {}
        required = root.configuration.providers.installable
    except (KilolockError, FallbackError):  # Terraform reports it
        return False
    # The lock file also names the default registry.
    sources = {*locked, *(source.partition("/")[2] for source in locked)}
    packages = [root.binary.data / "providers" / each / locked[each].version for each in locked]
    is_complete = required <= sources and all(map(Path.exists, packages))
    return not (is_complete or root.binary.has_development_providers)
