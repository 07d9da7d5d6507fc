"""The root module that `kl plan` and `kl apply` work in.

Everything that depends on the directory comes from here, and not from the working directory of the
process. One process can therefore plan several root modules.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import Self

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.values.data_files import repository_of
from pyengine.client.git.replay import Replays
from pyengine.client.git.work_tree import WorkTree, find_refusal, read_work_tree
from pyengine.client.invocation import Invocation
from pyengine.client.planning.preparing.credentials import check_credentials
from pyengine.client.planning.preparing.runs import Runs
from pyengine.client.planning.preparing.state_client import StateClient
from pyengine.client.pull_requests import find_pull_request
from pyengine.client.reporter import Reporter
from pyengine.client.terraform import flags
from pyengine.client.terraform.backend import RECORD, BackendRecord
from pyengine.client.terraform.backend_sources import advise_on_backend
from pyengine.client.terraform.binary import TerraformBinary, find_binary
from pyengine.client.text import TERRAGRUNT_HINT, kl_command_in
from pyengine.errors import KilolockError
from pyengine.settings import Settings, load


class RootModule:
    """An initialized directory with its binary, backend, state, configuration and runs."""

    def __init__(self, invocation: Invocation, binary: TerraformBinary, settings: Settings) -> None:
        """Raise `invalid_configuration` if the state is not in Kilolock."""
        self.invocation = invocation
        self.binary, self.settings, self.directory = binary, settings, binary.directory
        binary.checks.append(partial(check_credentials, self))
        if settings.state_url is None and (self.directory / "terragrunt.hcl").exists():
            raise KilolockError("invalid_configuration", TERRAGRUNT_HINT)
        if settings.state_url is None:
            raise KilolockError("invalid_configuration", _explain_missing_state(binary))
        self.state = StateClient(invocation, settings)
        self.backend = BackendRecord(binary.data)
        self.runs = Runs(binary.data, self.state)
        self.pull_request = find_pull_request(os.environ)
        self.replays = Replays()
        # The variable flags that .kl.toml declares for this root module.
        self.declared_flags = flags.of_selected_root()
        binary.variables.update(dict.fromkeys(flags.VARIABLES))  # flags.collect reads them

    @classmethod
    def open(
        cls,
        invocation: Invocation,
        directory: Path,
        started_in: Path,
        options: Mapping[str, object] | None = None,
    ) -> Self:
        """Open a root module. Its runs end with the invocation at the latest.

        `started_in` is the directory in which the user started `kl`, and `options` has the settings
        from the command line.
        """
        directory = directory.resolve()
        settings = load(options, cwd=directory, backend_only=True)
        root = cls(invocation, find_binary(directory, started_in.resolve(), settings), settings)
        invocation.resources.callback(root.runs.close)
        return root

    @property
    def reporter(self) -> Reporter:
        """Return the command's reporter."""
        return self.invocation.reporter

    @cached_property
    def configuration(self) -> Configuration:
        """Return the configuration as the binary reads it."""
        return Configuration(self.directory, self.binary.data, tofu=self.binary.is_tofu)

    @cached_property
    def work_tree(self) -> WorkTree | None:
        """Return the git checkout as it was at the first use, or None without one."""
        target = self.pull_request.target if self.pull_request else None
        return read_work_tree(self.directory, target)

    @cached_property
    def git_refusal(self) -> str | None:
        """Return git's reason if the directory is in a checkout that git cannot read."""
        top = repository_of(self.directory)
        if self.work_tree or not top or _is_empty_directory(top / ".git"):
            return None
        return find_refusal(self.directory)

    def path_for_terraform(self, path: Path) -> str:
        """Return a relative path if possible. A Terraform in a container has another root."""
        if path.is_relative_to(self.directory):
            return f"./{path.relative_to(self.directory)}"
        return str(path)

    def show_command(self, plan: Path, given: Sequence[str], *, in_copy: bool = False) -> list[str]:
        """Return the arguments of `show -json` for a plan that had the flags `given`.

        Set `in_copy` if the command will run in a scratch directory.
        """
        path = str(plan) if in_copy else self.path_for_terraform(plan)
        return ["show", "-json", *self.variable_flags(given), path]

    def variable_flags(self, given: Sequence[str]) -> list[str]:
        """Return those flags of a plan that a command needs to read its plan file or its state."""
        return variables_to_repeat(self.binary, lambda: self.configuration, given)

    @cached_property
    def statements(self) -> Statements:
        """Return the configuration's `moved`, `import` and `removed` blocks."""
        return Statements(self.configuration)

    @cached_property
    def dependents(self) -> Dependents:
        """Return the reversed dependency graph."""
        return Dependents(self.configuration)

    @cached_property
    def certain_dependents(self) -> Dependents:
        """Return the reversed graph with only the references that the parser has found.

        Text that only looks like a reference (`Item.guesses`) may widen a plan, but must not stop
        it.
        """
        return Dependents(self.configuration, guesses=False)

    def command(self, *args: str) -> str:
        """Return a kl command for this root module that can be pasted into the user's shell."""
        return kl_command_in(self.directory, self.binary.started_in, *args)

    def report_locks(self) -> None:
        """Report the locks on the state, and any unfinished apply. Either may block a plan."""
        self.state.report_locks()
        if self.runs.unfinished():
            recover = self.command("recover")
            self.reporter.notice(
                f"an earlier apply in this directory did not finish; run: {recover}"
            )


def variables_to_repeat(
    binary: TerraformBinary, configuration: Callable[[], Configuration], given: Sequence[str]
) -> list[str]:
    """Return the variable flags of a plan that later commands need.

    OpenTofu needs the variables again. Terraform needs them only for `const` variables, and refuses
    them in the releases that have none.
    """
    variables = [flag for flag in given if flag.startswith("-var")]
    if variables and not binary.is_tofu:
        parsed = configuration()
        if not any(parsed.fact(node, "const") for node in parsed.root("var")):
            return []
    return variables


def _explain_missing_state(binary: TerraformBinary) -> str:
    if advice := advise_on_backend(binary.directory, binary.name):
        return advice.message
    if (binary.data / RECORD).exists():
        return "the backend of this directory is not Kilolock"
    return f"not in an initialized root module; use -chdir, or run: {binary.name} init"


def _is_empty_directory(path: Path) -> bool:
    try:
        return not any(path.iterdir())
    except OSError:
        return False
