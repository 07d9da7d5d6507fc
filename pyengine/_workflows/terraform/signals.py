"""Deliver each SIGINT or SIGTERM to Terraform once.

Terraform stops gracefully at its first signal, and exits without saving at its second. It stays in
kl's process group, so that prompts, Ctrl-Z and SIGKILL work as they do without kl. It therefore
gets a signal for the group directly, and kl must forward only a signal for kl alone.

A process cannot tell the two apart. So an idle shell in the same group serves as a witness: a
signal for the group ends it.
"""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

STOP_SIGNALS: Final = frozenset({signal.SIGINT, signal.SIGTERM})
_BINARY_NAME: Final = re.compile(r"terraform(?!-provider)|(open)?tofu")


class Witness:
    """Tells a signal handler whether its signal has missed the other processes of the group."""

    def __init__(self, patience: float) -> None:
        """Start the shell. Signals within `patience` seconds of a first one count as that one.

        `timeout`, for example, signals its child and then the group.
        """
        self._patience = patience
        self._is_waiting = False
        self._shell = _start_shell()

    def must_forward(self) -> bool:
        """Return whether the signal that is being handled is a new one, for this process alone."""
        if self._is_waiting:
            return False
        self._is_waiting = True
        try:
            time.sleep(self._patience)
            asked, self._shell = self._shell, _start_shell()
            asked.communicate(b"\n")  # a signalled shell ends before it reads this
            return asked.returncode == 0
        finally:
            self._is_waiting = False

    def close(self) -> None:
        """End the shell."""
        self._shell.communicate(b"\n")


def _start_shell() -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        ["/bin/sh", "-c", "read -r _"],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )


class TerraformProcess(subprocess.Popen[bytes]):
    """Terraform, or a wrapper script that runs it and may not pass signals on."""

    def send_signal(self, sig: int) -> None:
        """Signal Terraform itself. Terminate a wrapper that is not running it yet."""
        if self.poll() is not None:
            return
        assert isinstance(self.args, list)
        processes = list(_list_processes())
        # Search this process and its descendants, nearest first. The list grows during the loop.
        family = [self.pid]
        for member in family:
            for pid, parent, program in processes:
                is_binary = program == self.args[0] or _BINARY_NAME.match(Path(program).name)
                if pid == member and is_binary:
                    with suppress(ProcessLookupError):
                        os.kill(pid, sig)
                    return
                if parent == member:
                    family.append(pid)
        super().send_signal(signal.SIGTERM if sig == signal.SIGINT else sig)


def _list_processes() -> Iterator[tuple[int, int, str]]:
    """Yield each process's ID, parent and program. A script's program is its interpreter."""
    if sys.platform == "darwin":
        listing = subprocess.check_output(["/bin/ps", "-Awwo", "pid=,ppid=,comm="], text=True)
        for pid, parent, program in re.findall(r"(\d+) +(\d+) (.*)", listing):
            yield int(pid), int(parent), program
        return
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended
            after_name = (path / "stat").read_bytes().rpartition(b")")[2].split()
            arguments = (path / "cmdline").read_bytes().split(b"\0")
            yield int(path.name), int(after_name[1]), os.fsdecode(arguments[0])
