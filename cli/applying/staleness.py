"""Notice that Terraform has refused a plan because another run has written the state since.

Only Terraform's error proves that. The server cannot always tell a write of another run from one of
an apply that failed halfway, and such an apply must not be repeated.
"""

import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import BinaryIO, Final, TextIO

from cli.planning.runs import Run
from cli.terraform import flags as terraform_flags

_STALE: Final = b"Saved plan is stale"
_COLOR: Final = re.compile(rb"\x1b\[[0-9;]*m")
_ERROR: Final = re.compile(r'(?m)^(?:│ |\{"@level":"error","@message":")?Error: ([^"\n]*)'.encode())
# With -json, the plans and the apply are one stream. It has one version, and no overcome error.
_REDUNDANT: Final = re.compile(
    rb'(?m)^\{(?:.*"type":"version"|"@level":"error","@message":"Error: %b").*\n' % _STALE
)


class StalePlanError(Exception):
    """Terraform has applied nothing, and a new plan can succeed."""


def run_noticing_staleness(
    apply: Callable[..., int],
    watch: Callable[[subprocess.Popen[bytes]], None],
    run: Run,
    flags: Sequence[str],
) -> tuple[int, bool]:
    """Return the exit code of an apply, and whether its plan was stale.

    apply: takes the options of `TerraformBinary.run`, of which `watch` is one.
    """
    is_json = terraform_flags.is_on(flags, "-json")
    # Not a pipe: if kl is killed, Terraform must still be able to save the state.
    with run.output.open("wb") as written, run.output.open("rb") as unread:
        stream = _ErrorStream(unread, sys.stdout if is_json else sys.stderr)

        def watch_both(process: subprocess.Popen[bytes]) -> None:
            watch(process)
            stream.pass_on()

        code = apply(watch=watch_both, **{"stdout" if is_json else "stderr": written})
        stream.pass_on(is_last=True)
    # A later error may quote the Terraform of a provisioner.
    return code, stream.first_error == _STALE


class _ErrorStream:
    """Passes on the stream in which Terraform reports errors, and remembers the first error."""

    def __init__(self, unread: BinaryIO, destination: TextIO | None) -> None:
        self._unread, self._destination = unread, destination
        self.first_error: bytes | None = None

    def pass_on(self, *, is_last: bool = False) -> None:
        """Print the complete lines that are new. is_last: print an incomplete one, too."""
        start, text = self._unread.tell(), self._unread.read()
        if not is_last:
            text = text[: text.rfind(b"\n") + 1]
            self._unread.seek(start + len(text))
        if self.first_error is None and (error := _ERROR.search(_COLOR.sub(b"", text))):
            self.first_error = error[1].strip()
        if self._destination:
            with suppress(OSError):  # the apply outlives its terminal
                self._destination.buffer.write(_REDUNDANT.sub(b"", text))
                self._destination.flush()
