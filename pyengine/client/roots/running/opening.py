"""Let a process work in one root module, as if the user had started `kl` there.

`open_repository` finds the roots, and calls `prepare_environment` once. `open_root` then changes
the working directory and the environment of the whole process, so each root needs its own process.
"""

import os
import shlex
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from pyengine.client.invocation import Invocation
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.servers import Servers
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.environment import OF_ONE_ROOT
from pyengine.client.roots.running.initialization import initialize
from pyengine.client.terraform.binary import TerraformBinary, find_binary
from pyengine.client.text import kl_command_in
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings import Settings

_PATHS: Final = ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG", "TF_PLUGIN_CACHE_DIR", "SSL_CERT_FILE")


@contextmanager
def open_repository(
    invocation: Invocation,
    started_in: Path,
    options: Mapping[str, object],
    flags: Sequence[str],
    *,
    only: Sequence[str] = (),
    exclude: Sequence[str] = (),
    runs_terraform: bool = True,
    with_unswitched: bool = False,
) -> Iterator[Repository]:
    """Yield the root modules below the current directory. Any error in the block has status 1.

    The arguments are those of `Servers` and `Repository`. The process may fork inside the block.
    """
    try:
        servers = Servers(invocation, options, runs_terraform=runs_terraform)
        with (
            invocation.connections.delegating(),
            tempfile.TemporaryDirectory(prefix="kl-") as scratch,
        ):
            repository = Repository(
                Path.cwd(),
                started_in,
                servers,
                flags,
                Path(scratch),
                only,
                exclude,
                with_unswitched=with_unswitched,
            )
            for root in repository.roots:
                if difference := root.describe_difference():
                    repository.reporter.notice(f"{root.name}: {difference}")
            prepare_environment(started_in)
            yield repository
    except KilolockError as exc:
        exc.exit_code = EXIT_FAILED
        raise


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
        self.declared_flags = list(root.flags)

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


def open_root(root: DiscoveredRoot, repository: Repository, *, explain: bool = False) -> RootModule:
    """Change into a root and initialize it. The caller must call `runs.close()`."""
    settings = repository.servers.settings(root)
    # This must be the same binary that was hashed for the root's receipts.
    is_tofu = repository.heads[root].is_tofu
    binary = find_binary(root.directory, root.directory, settings, has_tofu_state=is_tofu)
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
    initialize(repository.reporter, current, binary, for_init, exists=exists, explain=explain)
    return _Module(binary, settings, root, repository)
