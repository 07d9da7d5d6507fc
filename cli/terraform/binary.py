"""Run the real terraform or tofu for the configuration in the current folder."""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from pyengine.errors import KilolockError

_POLL_SECONDS: Final = 0.1


@dataclass(frozen=True)
class Program:
    """The program, and where it runs.

    folder: the configuration. started_in: where `kl` was started; -chdir makes the difference.
    variables: what its environment has beside ours; None removes one.
    """

    path: str
    is_tofu: bool
    folder: Path
    started_in: Path
    variables: dict[str, str | None] = field(default_factory=dict, repr=False)

    @property
    def name(self) -> str:
        """Return the name of the program, for people."""
        return Path(self.path).name

    @property
    def data(self) -> Path:
        """Return the folder `.terraform`."""
        return data_folder(self.folder)

    def run(
        self,
        words: Sequence[str],
        folder: Path | None = None,
        variables: Mapping[str, str | None] | None = None,
        watch: "Callable[[subprocess.Popen[bytes]], None] | None" = None,
        **options: Any,  # noqa: ANN401 - those of Popen
    ) -> int:
        """Run a command for the configuration, or for its copy in another folder.

        Returns the exit code. Ctrl-C and SIGTERM are left to the program, which then ends in order.
        If the terminal is closed, it goes on. watch: called again and again while it runs.
        """
        folder = folder or self.folder
        chosen = os.environ | self.variables | dict(variables or {})
        before = {
            signal.SIGHUP: signal.signal(signal.SIGHUP, signal.SIG_IGN),  # the program inherits it
            signal.SIGINT: signal.signal(signal.SIGINT, lambda *_: None),  # it gets its own
        }
        try:
            process = subprocess.Popen(
                [self.path, *([] if folder == self.started_in else [f"-chdir={folder}"]), *words],
                cwd=self.started_in,
                env={name: value for name, value in chosen.items() if value is not None},
                **options,
            )
            before[signal.SIGTERM] = signal.signal(
                signal.SIGTERM, lambda number, _: process.send_signal(number)
            )
            while watch and process.returncode is None:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_POLL_SECONDS)
                watch(process)
            return process.wait()
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def output(
        self,
        words: Sequence[str],
        folder: Path | None = None,
        variables: Mapping[str, str | None] | None = None,
    ) -> bytes:
        """Return what a command prints. Raises `terraform_failed`."""
        quiet = {**(variables or {}), "CHECKPOINT_DISABLE": "1", f"TF_CLI_ARGS_{words[0]}": None}
        with tempfile.TemporaryFile() as file:
            if self.run(words, folder, quiet, stdin=subprocess.DEVNULL, stdout=file):
                raise KilolockError("terraform_failed", f"{self.name} {words[0]} failed")
            file.seek(0)
            return file.read()


def data_folder(folder: Path) -> Path:
    """Return the folder `.terraform` of a configuration."""
    return folder / (os.environ.get("TF_DATA_DIR") or ".terraform")


def find_program(started_in: Path) -> Program:
    """Return the program of the current folder: KL_IAC_BIN, tofu or terraform."""
    folder = Path.cwd()
    lock_file = folder / ".terraform.lock.hcl"
    is_tofu = any(folder.glob("*.tofu")) or any(folder.glob("*.tofu.json"))
    is_tofu = is_tofu or (
        lock_file.is_file() and b"registry.opentofu.org/" in lock_file.read_bytes()
    )
    name = os.environ.get("KL_IAC_BIN") or ("tofu" if is_tofu else "terraform")
    path = shutil.which(name)
    if path is None:
        raise KilolockError(
            "invalid_configuration", f"{name} is not installed; install it, or set KL_IAC_BIN"
        )
    if os.environ.get("KL_IAC_BIN"):
        is_tofu = "tofu" in Path(path).name
    return Program(os.path.abspath(path), is_tofu, folder, started_in)  # noqa: PTH100 - not a link
