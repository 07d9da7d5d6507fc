"""`kl`, run in the process of the test or in one of its own."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cli.main import main
from tests.support.servers.clusters import Database

ROOT = Path(__file__).parents[3]
Put = Callable[..., None]


@dataclass(frozen=True)
class Place:
    """Where `kl` finds states: environment variables, and the database behind them."""

    env: dict[str, str]
    database: Database


@dataclass(frozen=True)
class Done:
    """What a run of `kl` left behind."""

    exit_code: int
    out: bytes
    err: str

    @property
    def json(self) -> Any:  # noqa: ANN401 - any JSON
        """Return what was printed as JSON."""
        assert not self.err, self.err
        return json.loads(self.out)

    @property
    def lines(self) -> list[str]:
        """Return the lines that were printed."""
        return self.out.decode().splitlines()

    @property
    def code(self) -> str:
        """Return the code of the error, which is one line."""
        assert self.exit_code == 1, self
        assert self.out == b"", self
        assert self.err.count("\n") == 1, self
        return self.err.split(": ")[1]


@dataclass(frozen=True)
class Kl:
    """Runs `kl` with arguments."""

    capture: pytest.CaptureFixture[bytes]

    def __call__(self, *args: str) -> Done:
        """Run it, and return exit code and output."""
        with pytest.raises(SystemExit) as stopped:
            main(args)
        out, err = self.capture.readouterr()
        assert isinstance(stopped.value.code, int)
        return Done(stopped.value.code, out, err.decode())


def start(*args: str, env: dict[str, str], **options: Any) -> subprocess.Popen[bytes]:  # noqa: ANN401 - passed on
    """Start `kl` in a process of its own."""
    command = [sys.executable, "-c", "from cli.main import main; main()", *args]
    # Without a handler here, a child of a process in the background ignores SIGINT.
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return subprocess.Popen(command, cwd=ROOT, env=clean_environment() | env, **options)
    finally:
        signal.signal(signal.SIGINT, before)


def clean_environment() -> dict[str, str]:
    """Return the environment without settings of Kilolock and Terraform."""
    return {k: v for k, v in os.environ.items() if not k.startswith(("KL_", "TF_"))}
