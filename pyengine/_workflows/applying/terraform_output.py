"""Capture the output of `terraform apply` while passing it on, to learn why an apply fails.

Terraform writes to files, which kl follows like `tail -f`. After a failure, apply.py gives their
text to diagnosis.py.

Only Terraform's error proves that it refused a plan as stale. The server cannot always tell a write
of another run from one of an apply that failed halfway, and such an apply must not be repeated.
"""

import re
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import BinaryIO, Final

from pyengine._workflows.planning.runs import Run
from pyengine._workflows.reporter import Reporter
from pyengine._workflows.terraform.errors import STALE_PLAN_EVENT

# With -json, the plans and the apply are one stream. It must have only one "version" event, and
# no error about a stale plan that kl then replaces by a new one.
_REDUNDANT: Final = re.compile(rb'(?m)^\{(?:.*"type":"version"|%s).*\n' % STALE_PLAN_EVENT)


def run_reading(
    reporter: Reporter,
    apply: Callable[..., int],
    watch: Callable[[subprocess.Popen[bytes]], None],
    run: Run,
    names: Sequence[str],
    *,
    continues_json: bool,
) -> tuple[int, dict[str, bytes]]:
    """Return the exit code of an apply and, if it failed, what it printed to the named streams.

    `names` has "stdout", "stderr" or both.

    `apply` takes the options of `TerraformBinary.run`, of which `watch` is one. `continues_json`
    says that the output follows that of a plan with -json, and that another plan may follow.
    """
    # Not pipes: if kl is killed, Terraform must still be able to save the state.
    paths = {name: run.output.with_suffix(f".{name}") for name in names}
    destinations = {"stdout": reporter.output, "stderr": reporter.error_output}
    with ExitStack() as stack:
        redirections = {}
        streams = []
        for name, path in paths.items():
            redirections[name] = stack.enter_context(path.open("wb"))
            unread = stack.enter_context(path.open("rb"))
            streams.append(_Stream(unread, destinations[name], continues_json=continues_json))

        def watch_and_pass_on(process: subprocess.Popen[bytes]) -> None:
            watch(process)
            for stream in streams:
                stream.pass_on()

        code = apply(watch=watch_and_pass_on, **redirections)
        printed = {}
        for name, stream in zip(names, streams, strict=True):
            stream.pass_on(is_last=True)
            if code:
                printed[name] = stream.read_all()
    return code, printed


class _Stream:
    """Passes on what Terraform writes to a file."""

    def __init__(
        self, unread: BinaryIO, destination: Callable[[bytes], None], *, continues_json: bool
    ) -> None:
        self._unread = unread
        self._destination = destination
        self._continues_json = continues_json

    def pass_on(self, *, is_last: bool = False) -> None:
        """Report the new text. Until the last call, a line of JSON is held until it is complete."""
        start = self._unread.tell()
        text = self._unread.read()
        if self._continues_json:
            if not is_last:
                text = text[: text.rfind(b"\n") + 1]
                self._unread.seek(start + len(text))
            text = _REDUNDANT.sub(b"", text)
        with suppress(OSError):  # the apply outlives its terminal
            self._destination(text)

    def read_all(self) -> bytes:
        """Return the text from its beginning."""
        self._unread.seek(0)
        return self._unread.read()
