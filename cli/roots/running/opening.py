"""Let a process work in one root module, as if the user had started `kl` there.

A command calls `prepare_environment` once, before it looks for roots. `open_root` then changes the
working directory and the environment of the whole process, so each root needs its own process.
"""

import os
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Final

from cli.planning.root_module import RootModule
from cli.roots.environment import OF_ONE_ROOT
from cli.roots.finding.repository import Repository
from cli.roots.root import DiscoveredRoot
from cli.roots.running.initialization import initialize
from cli.terraform.binary import TerraformBinary, find_binary
from cli.text import kl_command_in
from pyengine.settings import Settings

_PATHS: Final = ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG", "TF_PLUGIN_CACHE_DIR", "SSL_CERT_FILE")


def prepare_environment(started_in: Path) -> None:
    """Remove the variables that belong to a single root, and make relative paths absolute."""
    for name in (*OF_ONE_ROOT, "PWD"):
        os.environ.pop(name, None)
    for name in _PATHS:
        if os.environ.get(name):
            os.environ[name] = str(started_in / os.environ[name])
    if "/" in os.environ.get("KL_IAC_BIN", ""):
        os.environ["KL_IAC_BIN"] = str(started_in / os.environ["KL_IAC_BIN"])


class _Module(RootModule):
    """A root module whose suggested commands work from the directory of the user's shell."""

    def __init__(
        self,
        binary: TerraformBinary,
        settings: Settings,
        root: DiscoveredRoot,
        repository: Repository,
    ) -> None:
        super().__init__(repository.invocation, binary, settings)
        self._root, self._shell = root, repository.started_in

    def command(self, *args: str) -> str:
        """Return a kl command line that selects this root, with -root or else with variables."""
        is_declared = self._root.table_name or self._root.flags
        if is_declared and args[0] in ("plan", "apply", "recover"):
            selected = (args[0], f"-root={self._root.table_name or '.'}", *args[1:])
            return kl_command_in(self.directory, self._shell, *selected)

        prefix = ""
        for name, value in self._root.environment.items():
            if value != ".terraform":  # the default of TF_DATA_DIR
                prefix += f"{name}={shlex.quote(value)} "
        return prefix + kl_command_in(self.directory, self._shell, *args)


def open_root(root: DiscoveredRoot, repository: Repository) -> RootModule:
    """Change into a root and initialize it. The caller must call `runs.close()`."""
    settings = repository.servers.settings(root)
    # This must be the same binary that was hashed for the root's receipts.
    binary = find_binary(root.directory, root.directory, settings)
    os.chdir(root.directory)
    os.environ.update(root.environment)
    if settings.token_withheld:
        # The root's server is not trusted with the user's token.
        os.environ.pop("KL_TOKEN", None)

    for_init = [
        flag for flag in repository.flags_of(root) if flag.startswith(("-var", "-no-color"))
    ]
    current = replace(root, checkout=repository.read_again(root))  # an apply may have added files
    exists = bool(repository.heads[root].version_no)
    initialize(repository.reporter, current, binary, for_init, exists=exists)
    return _Module(binary, settings, root, repository)
