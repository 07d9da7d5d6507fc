"""The real terraform in folders of its own, with nothing of this machine's configuration."""

import atexit
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from itertools import count
from pathlib import Path

import pytest

from pyengine.provider.go_programs import with_defaults
from tests.support.processes import shortcuts
from tests.support.processes.forking import forked
from tests.support.servers.service import Backend

_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# Some releases wrap the lines of an error inside a box, whose edge then splits a sentence.
_BOX = re.compile(r"^[╷│╵] ?", re.MULTILINE)
_PROGRESS = re.compile(r"^.*: Still \w+\.\.\. \[.* elapsed\].*\n", re.MULTILINE)
_TIME = re.compile(r'after (\d+m)?\d+s|"@timestamp":"[^"]*"|"elapsed_seconds":\d+')
_FOREIGN = ("TF_", "KL_", "PG", "AWS_", "GITHUB_", "CI_")
_BACKEND = 'terraform {\n  backend "http" {}\n}\n'
# The oldest releases that we support.
OLD_BINARIES = [(p,) for p in os.environ.get("KL_TEST_OLD_BINARIES", "").split(os.pathsep) if p]


@cache
def programs() -> dict[str, tuple[str, ...]]:
    """Return the commands that run the Terraform and the OpenTofu on PATH."""
    return {name: (path,) for name in ("terraform", "tofu") if (path := shutil.which(name))}


def environment(**variables: str) -> dict[str, str]:
    """Return the variables of this process without those that configure what we run, and others."""
    inherited = {k: v for k, v in os.environ.items() if not k.startswith(_FOREIGN)}
    inherited.pop("CI", None)  # it decides the actor, and whether kl copies or links a provider
    return inherited | variables


def without_times(output: str) -> str:
    """Remove timestamps, durations and progress lines from Terraform's text or JSON output."""
    return _TIME.sub("", _PROGRESS.sub("", output))


def _plain(output: str) -> str:
    return _BOX.sub("", _COLOUR.sub("", output))


@dataclass(frozen=True)
class Done:
    """What a command left behind, without colours and boxes."""

    exit_code: int
    out: str
    err: str


@dataclass(frozen=True)
class Running:
    """A terraform command at work."""

    process: subprocess.Popen[bytes]
    log: Path

    def finish(self) -> Done:
        """Wait for its end; `out` is all it printed."""
        code = self.process.wait(timeout=120)
        return Done(code, _plain(self.log.read_text(encoding="utf-8")), "")

    def interrupt(self) -> None:
        """Press Ctrl-C."""
        self.process.send_signal(signal.SIGINT)

    def kill(self) -> None:
        """End it and what it started, at once."""
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait(timeout=60)


@dataclass(frozen=True)
class Terraform:
    """Terraform in one folder."""

    folder: Path
    program: tuple[str, ...]
    variables: dict[str, str] = field(default_factory=dict)
    timeout: int = 300  # seconds

    def __post_init__(self) -> None:
        """Make the folder, and an empty CLI configuration that keeps the user's own out."""
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "cli.tfrc").touch()

    def write(self, text: str, name: str = "main.tf") -> None:
        """Write a configuration file."""
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")

    def find_providers_in(self, mirror: Path) -> None:
        """Let `init` install providers from a folder, and from nowhere else."""
        places = f'filesystem_mirror {{\n    path = "{mirror}"\n  }}'
        self.write(f"provider_installation {{\n  {places}\n}}\n", "cli.tfrc")

    def point_at(self, address: str) -> None:
        """Let the backend block mean the state at an address. `init` must follow."""
        self.write(_BACKEND, "backend.tf")
        names = ("TF_HTTP_ADDRESS", "TF_HTTP_LOCK_ADDRESS", "TF_HTTP_UNLOCK_ADDRESS")
        self.variables.update(dict.fromkeys(names, address), TF_HTTP_RETRY_WAIT_MIN="0")

    def use(self, address: str) -> None:
        """Keep the state at an address, without the 0.1 s of an `init`. Modules need one."""
        self.point_at(address)
        shutil.copytree(_initialised(self.program), self.folder / ".terraform", dirs_exist_ok=True)

    def attempt(self, *words: str) -> Done:
        """Run a command whatever comes of it."""
        env = self.environment()
        if shortcuts.are_allowed and self.program in programs().values():
            # Turn off the providers' unread logs, as kl does for the Terraform that it starts.
            installed = self.folder.glob(".terraform/providers/*/*/*")
            env = with_defaults(env, [provider.name for provider in installed])
        done = subprocess.run(
            forked([*self.program, *words], env),
            check=False,
            capture_output=True,
            text=True,
            timeout=self.timeout,
            cwd=self.folder,
            env=env,
            stdin=subprocess.DEVNULL,
        )
        return Done(done.returncode, _plain(done.stdout), _plain(done.stderr))

    def __call__(self, *words: str) -> str:
        """Run a command that must succeed; return its standard output."""
        done = self.attempt(*words)
        assert done.exit_code == 0, f"terraform {' '.join(words)}: {done.out}{done.err}"
        return done.out

    def apply(self, configuration: str | None = None, *words: str) -> str:
        """Apply a configuration, or the one that is there."""
        if configuration is not None:
            self.write(configuration)
        return self("apply", "-auto-approve", *words)

    @contextmanager
    def running(self, *words: str) -> Iterator[Running]:
        """Run a command beside the block, never forked. It ends with the block."""
        log = self.folder / "running.log"
        with (
            log.open("wb") as output,
            subprocess.Popen(
                [*self.program, *words],
                stdout=output,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                cwd=self.folder,
                env=self.environment(),
                start_new_session=True,
            ) as process,
        ):
            started = Running(process, log)
            try:
                yield started
            finally:
                started.kill()

    def environment(self) -> dict[str, str]:
        """Return the variables that terraform gets."""
        return environment(
            HOME=str(self.folder),
            TF_CLI_CONFIG_FILE=str(self.folder / "cli.tfrc"),
            TF_IN_AUTOMATION="1",
            TF_INPUT="0",
            CHECKPOINT_DISABLE="1",
            **self.variables,
        )


def require_opentofu_1_12(tofu: Terraform) -> None:
    """Skip the test on an older OpenTofu."""
    version = json.loads(tofu("version", "-json"))["terraform_version"]
    if tuple(map(int, version.split(".")[:2])) < (1, 12):
        pytest.skip(f"OpenTofu {version} does not have this feature")


class Folders:
    """Makes folders for terraform."""

    def __init__(self, parent: Path, program: tuple[str, ...]) -> None:
        """Let terraform be this program in all of them."""
        self._parent, self._program, self._numbers = parent, program, count(1)

    def __call__(self, backend: Backend | None = None) -> Terraform:
        """Return a new folder, over a backend if there is one."""
        made = Terraform(self._parent / f"tf{next(self._numbers)}", self._program)
        if backend is not None:
            made.use(backend.address)
        return made


@cache
def _initialised(program: tuple[str, ...]) -> Path:
    """Return what `init` writes for an empty backend block. It is the same for every address."""
    folder = Path(tempfile.mkdtemp(prefix="kl-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    template = Terraform(folder, program, {"TF_HTTP_RETRY_MAX": "0"})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        template.point_at(f"http://127.0.0.1:{unused.getsockname()[1]}/")
        template.attempt("init")  # nobody listens there, which it notices too late
    return folder / ".terraform"
