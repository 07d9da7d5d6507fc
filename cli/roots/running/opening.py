"""Let a process work in one root module, as if the user had started `kl` there."""

import os
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cli.output import kl_command_in
from cli.planning.root_module import RootModule
from cli.roots.finding.repository import Repository
from cli.roots.root import DiscoveredRoot
from cli.roots.running.initialization import initialize
from cli.terraform.binary import TerraformBinary, find_binary
from pyengine.settings import Settings

# These variables belong to one root module, so no root may inherit them.
_OF_ONE_ROOT: Final = (
    *("TF_HTTP_ADDRESS", "TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS", "TF_DATA_DIR", "PWD"),
)
_PATHS: Final = ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG", "TF_PLUGIN_CACHE_DIR", "SSL_CERT_FILE")


def prepare_environment(started_in: Path) -> None:
    """Make the environment of this process fit every root module."""
    for name in _OF_ONE_ROOT:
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
        variables = self._root.environment.items()
        prefix = "".join(f"{k}={shlex.quote(v)} " for k, v in variables if v != ".terraform")
        return prefix + kl_command_in(self.directory, self._shell, *args)


def open_root(root: DiscoveredRoot, repository: Repository, flags: Sequence[str]) -> RootModule:
    """Change into a root and initialize it. The caller must call `runs.close()`."""
    settings = repository.servers.settings(root)
    binary = find_binary(root.directory, root.directory, settings)  # the same as in the survey
    os.chdir(root.directory)
    os.environ.update(root.environment)
    if settings.token_withheld:
        os.environ.pop("KL_TOKEN", None)
    for_init = [flag for flag in flags if flag.startswith(("-var", "-no-color"))]
    initialize(root, binary, for_init, exists=bool(repository.heads[root].version_no))
    return _Module(binary, settings, root, repository.started_in)
