"""Deliver each SIGINT or SIGTERM to Terraform once.

Terraform stops gracefully at its first signal, and exits without saving at its second. It stays in
kl's process group, so that prompts, Ctrl-Z and SIGKILL work as they do without kl. It therefore
gets a signal for the group directly, and kl must forward only a signal for kl alone.

A process cannot tell the two apart. So an idle shell in the same group serves as a witness: a
signal for the group ends it.
"""

import re
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

STOP_SIGNALS: Final = frozenset({signal.SIGINT, signal.SIGTERM})
# The signals that a process of the provider relay survives. A Go program, such as a plugin, ignores
# nearly all. Left out are those that report a crash, and those of job control.
SURVIVED_SIGNALS: Final = signal.valid_signals() - {
    *(signal.SIGKILL, signal.SIGQUIT, signal.SIGABRT, signal.SIGTRAP, signal.SIGSYS),
    *(signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE, signal.SIGILL),
    *(signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGCONT),
    signal.SIGCHLD,
}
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
        import psutil

        assert isinstance(self.args, list)
        # Search this process and its descendants, nearest first. The list grows during the loop.
        family = [self.pid]
        for pid in family:
            with suppress(psutil.Error):  # it has ended, or belongs to another user
                member = psutil.Process(pid)
                family += [child.pid for child in member.children()]
                program, *_ = member.cmdline() or [""]  # of a script, this is its interpreter
                if program == self.args[0] or _BINARY_NAME.match(Path(program).name):
                    member.send_signal(sig)
                    return
        super().send_signal(signal.SIGTERM if sig == signal.SIGINT else sig)
