"""Let a process work in one root module, as if the user had started `kl` there."""

import os
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Final

from cli.output import kl_command_in
from cli.planning.root_module import RootModule
from cli.roots.environment import OF_ONE_ROOT
from cli.roots.finding.repository import Repository
from cli.roots.root import DiscoveredRoot
from cli.roots.running.initialization import initialize
from cli.terraform.binary import TerraformBinary, find_binary
from pyengine.settings import Settings

_PATHS: Final = ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG", "TF_PLUGIN_CACHE_DIR", "SSL_CERT_FILE")


def prepare_environment(started_in: Path) -> None:
    """Make the environment of this process fit every root module."""
    for name in (*OF_ONE_ROOT, "PWD"):
        os.environ.pop(name, None)
    for name in _PATHS:
        if os.environ.get(name):
            os.environ[name] = str(started_in / os.environ[name])
    if "/" in os.environ.get("KL_IAC_BIN", ""):
        os.environ["KL_IAC_BIN"] = str(started_in / os.environ["KL_IAC_BIN"])


class _Module(RootModule):
    def __init__(
        self, binary: TerraformBinary, settings: Settings, root: DiscoveredRoot, shell: Path
    ) -> None:
        super().__init__(binary, settings)
        self._root, self._shell = root, shell

    def command(self, *args: str) -> str:
        is_declared = self._root.table_name or self._root.flags
        if is_declared and args[0] in ("plan", "apply", "recover"):
            selected = (args[0], f"-root={self._root.table_name or '.'}", *args[1:])
            return kl_command_in(self.directory, self._shell, *selected)
        variables = self._root.environment.items()
        prefix = "".join(f"{k}={shlex.quote(v)} " for k, v in variables if v != ".terraform")
        return prefix + kl_command_in(self.directory, self._shell, *args)


def open_root(root: DiscoveredRoot, repository: Repository) -> RootModule:
    """Change into a root and initialize it. The caller must call `runs.close()`."""
    settings = repository.servers.settings(root)
    binary = find_binary(root.directory, root.directory, settings)  # the same as in the survey
    os.chdir(root.directory)
    os.environ.update(root.environment)
    if settings.token_withheld:
        os.environ.pop("KL_TOKEN", None)
    for_init = [
        flag for flag in repository.flags_of(root) if flag.startswith(("-var", "-no-color"))
    ]
    current = replace(root, checkout=repository.read_again(root))  # an apply may have added files
    initialize(current, binary, for_init, exists=bool(repository.heads[root].version_no))
    return _Module(binary, settings, root, repository.started_in)
