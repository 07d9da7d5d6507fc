"""Run the real terraform or tofu for a root module.

Terraform stops gracefully at its first SIGINT or SIGTERM, but exits without saving the state at its
second. It shares kl's process group, so it gets a signal for the group, such as Ctrl-C, directly.
kl therefore forwards only a signal for kl alone. A `Witness` (see signals.py) tells the two apart.
"""

import os
import re
import selectors
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cache, cached_property
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

from pyengine.client.terraform.signals import STOP_SIGNALS, TerraformProcess, Witness
from pyengine.errors import KilolockError
from pyengine.hcl.module_directory import binary_name, data_directory
from pyengine.provider.cli_config import read_cli_config
from pyengine.provider.go_programs import with_defaults
from pyengine.settings import Settings

_POLL_SECONDS: Final = 0.1
# Signals this close together count as one: `timeout` signals its child, and then the group.
_SAME_SIGNAL_SECONDS: Final = 0.5
# The pause between the signals that stop a plan at its deadline. The second one forces the exit.
_GRACE_SECONDS: Final = 2
# A version manager selects the release for each directory from these files.
_VERSION_FILES: Final = (
    *(".terraform-version", ".opentofu-version", ".tool-versions", ".tfswitchrc"),
    *("mise.toml", ".mise.toml"),
)


@dataclass(frozen=True)
class _Build:
    """What `terraform version` prints."""

    release: str
    platform: str | None


_BUILDS: Final[dict[object, _Build]] = {}


class PlanTimeoutError(KilolockError):
    """A plan has not ended before its deadline."""

    def __init__(self) -> None:
        super().__init__("terraform_failed", "the plan timed out; increase -timeout")


@dataclass(frozen=True)
class TerraformBinary:
    """The `terraform` or `tofu` executable, with the directory and environment for its runs."""

    path: str
    # The directory of the root module.
    directory: Path
    # The directory in which `kl` was started. The binary starts there, with -chdir if needed.
    started_in: Path
    # Changes to the binary's environment. None removes a variable.
    variables: dict[str, str | None] = field(default_factory=dict, repr=False)
    # Each SIGINT or SIGTERM that kl has received while the binary ran.
    interrupts: list[int] = field(default_factory=list, repr=False)
    # Functions that get the arguments of a plan or apply, and may raise to prevent it. Each is
    # removed once it has passed.
    checks: list[Callable[[Sequence[str]], None]] = field(default_factory=list, repr=False)
    # At the earliest of these values of time.monotonic, a plan is stopped with PlanTimeoutError.
    deadlines: list[float] = field(default_factory=list, repr=False)
    # The sources of the providers that the relay has served to this binary without a failure.
    relayed: set[str] = field(default_factory=set, repr=False)

    @property
    def name(self) -> str:
        """Return the name of the binary, for messages."""
        return Path(self.path).name

    @property
    def data(self) -> Path:
        """Return the directory `.terraform`."""
        chosen = self.variables.get("TF_DATA_DIR", os.environ.get("TF_DATA_DIR"))
        return data_directory(self.directory, {"TF_DATA_DIR": chosen or ""})

    @property
    def release(self) -> str:
        """Return product and version, such as "OpenTofu v1.11.5". The file name may mislead."""
        return self._build.release

    @property
    def platform(self) -> str | None:
        """Return its platform, such as "linux_amd64", unless a wrapper hides it."""
        return self._build.platform

    @cached_property
    def _build(self) -> _Build:
        """Run the binary once for all directories that have the same version manager's files."""
        key = (self.path, _version_files(self.directory), _version_files(self.started_in))
        if key not in _BUILDS:
            _BUILDS[key] = self._read_build()
        return _BUILDS[key]

    def _read_build(self) -> _Build:
        printed = self.output(["version"], variables={"TF_CLI_ARGS": None})
        found = re.search(rb"(?m)^(?:Terraform|OpenTofu) v\d+\.\d+\S*", printed)
        if found is None:
            raise KilolockError(
                "invalid_configuration",
                f"{self.name} is neither Terraform nor OpenTofu; check KL_IAC_BIN",
            )
        platform = re.search(rb"(?m)^on (\w+_\w+)", printed)
        return _Build(found[0].decode(), platform[1].decode() if platform else None)

    @property
    def is_tofu(self) -> bool:
        """Return whether the binary is OpenTofu."""
        return self.release.startswith("OpenTofu")

    @property
    def refuses_variables(self) -> bool:
        """Return whether this is a release that takes no -var for the apply of a saved plan."""
        return re.match(r"(?:\w+ v1\.\d|OpenTofu v1\.10)\.", self.release) is not None

    @property
    def has_development_providers(self) -> bool:
        """Return whether a plugin may differ from the lock file's. Raises ProviderError."""
        # Terraform opens its CLI configuration before it obeys -chdir.
        environ = os.environ | {
            name: str(self.started_in / os.environ[name])
            for name in ("TF_CLI_CONFIG_FILE", "TERRAFORM_CONFIG")
            if os.environ.get(name)
        }
        is_attached = bool(environ.get("TF_REATTACH_PROVIDERS"))
        return is_attached or bool(read_cli_config(environ, str(Path.home())).overrides)

    def environment(self, variables: Mapping[str, str | None] | None = None) -> dict[str, str]:
        """Return the environment of a run with more variables."""
        chosen = os.environ | self.variables | dict(variables or {})
        return {name: value for name, value in chosen.items() if value is not None}

    def run(
        self,
        args: Sequence[str],
        directory: Path | None = None,
        variables: Mapping[str, str | None] | None = None,
        watch: "Callable[[subprocess.Popen[bytes]], None] | None" = None,
        **options: Any,  # noqa: ANN401 - those of Popen
    ) -> int:
        """Run a command for the configuration, or for its copy in another directory.

        Returns the exit code. Each SIGINT or SIGTERM reaches the binary once, and no plan or apply
        starts after one. The binary ignores SIGHUP, so it keeps running if the terminal is closed.
        `watch` is called repeatedly while the binary runs.
        """
        while self.checks and args[0] in ("plan", "apply"):
            self.checks[0](args)
            del self.checks[0]
        deadline = min(self.deadlines) if self.deadlines and args[0] == "plan" else None
        if deadline and deadline <= time.monotonic():
            raise PlanTimeoutError
        directory = directory or self.directory
        chdir = [] if directory == self.started_in else [f"-chdir={directory}"]
        installed = [provider.name for provider in self.data.glob("providers/*/*/*")]
        witness: Witness | None = None

        def note(number: int, _: object) -> None:
            self.interrupts.append(number)
            if witness and witness.must_forward():
                process.send_signal(signal.SIGINT)

        with ExitStack() as stack:
            for number in (signal.SIGHUP, *STOP_SIGNALS):
                stack.callback(signal.signal, number, signal.getsignal(number))
                signal.signal(number, note if number in STOP_SIGNALS else signal.SIG_IGN)
            earlier = len(self.interrupts)
            if earlier and args[0] in ("plan", "apply"):  # the previous run finished regardless
                raise KeyboardInterrupt
            # Nothing writes to this pipe. It reaches EOF when all processes that inherit it exit.
            ended, inherited = os.pipe()
            stack.callback(os.close, ended)
            try:
                process = TerraformProcess(
                    [self.path, *chdir, *args],
                    cwd=self.started_in,
                    env=with_defaults(self.environment(variables), installed),
                    pass_fds=[inherited, *options.pop("pass_fds", ())],
                    **options,
                )
            finally:
                os.close(inherited)
            witness, while_starting = Witness(_SAME_SIGNAL_SECONDS), self.interrupts[earlier:]
            try:
                if while_starting:
                    process.terminate()
                _wait(process, watch, deadline)
            finally:
                unused, witness = witness, None
                unused.close()
            if -process.returncode in STOP_SIGNALS:
                self._wait_behind_wrapper(ended)
            return process.returncode

    def _wait_behind_wrapper(self, ended: int) -> None:
        """Wait until the last process of the run has closed the pipe `ended`.

        A signal for the group ends a wrapper script at once, while Terraform is still saving. A
        further signal ends the wait.
        """
        with selectors.DefaultSelector() as selector:
            selector.register(ended, selectors.EVENT_READ)
            selector.select(_SAME_SIGNAL_SECONDS)
            seen = len(self.interrupts)
            while len(self.interrupts) == seen and not selector.select(_POLL_SECONDS):
                pass

    def output(
        self,
        args: Sequence[str],
        directory: Path | None = None,
        variables: Mapping[str, str | None] | None = None,
    ) -> bytes:
        """Return a command's standard output. Raises `terraform_failed`."""
        command = " ".join(takewhile(str.isalpha, args))
        user_flags = f"TF_CLI_ARGS_{command.replace(' ', '_')}"
        quiet = {**(variables or {}), "CHECKPOINT_DISABLE": "1", user_flags: None}
        with tempfile.TemporaryFile() as file:
            before = len(self.interrupts)
            code = self.run(args, directory, quiet, stdin=subprocess.DEVNULL, stdout=file)
            if self.interrupts[before:]:  # a short command may finish regardless
                raise KeyboardInterrupt
            if code:
                raise KilolockError("terraform_failed", f"{self.name} {command} failed")
            file.seek(0)
            return file.read()


def _wait(
    process: TerraformProcess,
    watch: "Callable[[subprocess.Popen[bytes]], None] | None",
    deadline: float | None,
) -> None:
    while (watch or deadline) and process.returncode is None:
        if deadline and deadline <= time.monotonic():
            _interrupt(process)
            raise PlanTimeoutError
        with suppress(subprocess.TimeoutExpired):
            process.wait(_POLL_SECONDS)
        if watch:
            watch(process)
    process.wait()


def _interrupt(process: TerraformProcess) -> None:
    """End a plan. SIGKILL would leave its providers running."""
    while process.returncode is None:
        process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            process.wait(_GRACE_SECONDS)


def find_binary(
    directory: Path, started_in: Path, settings: Settings, *, has_tofu_state: bool = False
) -> TerraformBinary:
    """Return the binary for a root module: KL_IAC_BIN, tofu or terraform.

    Set `has_tofu_state` if OpenTofu has written the state, and kl initializes the directory itself.
    """
    name = binary_name(directory)
    if has_tofu_state and not os.environ.get("KL_IAC_BIN"):
        name = "tofu"
    path = shutil.which(name)
    if path is None:
        raise KilolockError(
            "invalid_configuration", f"{name} is not installed; install it, or set KL_IAC_BIN"
        )
    path = os.path.abspath(path)  # noqa: PTH100 - resolve() would follow a version manager's link
    return TerraformBinary(path, directory, started_in, _credentials(settings))


@cache
def _version_files(directory: Path) -> tuple[tuple[str, bytes], ...]:
    """Return the names and contents of the version managers' files in and above a directory."""
    above = _version_files(directory.parent) if directory != directory.parent else ()
    files = (directory / name for name in _VERSION_FILES)
    return (*above, *((file.name, file.read_bytes()) for file in files if file.is_file()))


def _credentials(settings: Settings) -> dict[str, str | None]:
    """Return the variables that pass KL_TOKEN to the backend, if its server is trusted."""
    # Terraform keeps a credential of its own, and OpenTofu refuses a password beside this header.
    has_header = "authorization" in map(str.lower, settings.headers)
    has_own_credential = os.environ.get("TF_HTTP_PASSWORD") or has_header
    may_send_token = settings.state_url and settings.token and settings.token_is_trusted
    if has_own_credential or not may_send_token:
        return {}
    return {"TF_HTTP_PASSWORD": settings.token, "TF_HTTP_USERNAME": settings.username or "kl"}
