"""Capture the output of `terraform apply` while passing it on, to learn why an apply fails.

Terraform writes to files, which kl follows like `tail -f`. After a failure, apply.py gives their
text to diagnosis.py. After a kill, unsaved_objects.py reads them.

Only Terraform's error proves that it refused a plan as stale. The server cannot always tell a write
of another run from one of an apply that failed halfway, and such an apply must not be repeated.
"""

import re
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

from pyengine.client.planning.preparing.runs import Run
from pyengine.client.reporter import Reporter
from pyengine.client.terraform.errors import STALE_PLAN_EVENT
from pyengine.client.terraform.targeting import before_warnings, without_targeting_warnings

# With -json, the plans and the apply are one stream. It must have only one "version" event, and
# no error about a stale plan that kl then replaces by a new one. Whether kl does so is known only
# after Terraform has exited, so that error is withheld until then.
_REDUNDANT: Final = re.compile(rb'(?m)^\{(?:.*"type":"version"|%s).*\n' % STALE_PLAN_EVENT)
_STALE: Final = re.compile(rb"(?m)^\{%s.*\n" % STALE_PLAN_EVENT)


def run_reading(
    reporter: Reporter,
    apply: Callable[..., int],
    watch: Callable[[subprocess.Popen[bytes]], None],
    run: Run,
    names: Sequence[str],
    *,
    continues_json: bool,
    has_own_targets: bool,
) -> tuple[int, dict[str, bytes]]:
    """Return the exit code of an apply and, if it failed, what it printed to the named streams.

    `names` has "stdout", "stderr" or both.

    `apply` takes the options of `TerraformBinary.run`, of which `watch` is one. `continues_json`
    says that the output follows that of a plan with -json; see `withheld_error`.
    `has_own_targets` says that kl has given the plan its targets, so the user needs no warning.
    """
    # Not pipes: if kl is killed, Terraform must still be able to save the state.
    paths = {name: _path_of(run, name) for name in names}
    destinations = {"stdout": reporter.output, "stderr": reporter.error_output}
    with ExitStack() as stack:
        redirections = {}
        streams = []
        for name, path in paths.items():
            redirections[name] = stack.enter_context(path.open("wb"))
            unread = stack.enter_context(path.open("rb"))
            streams.append(
                _Stream(
                    unread, destinations[name], continues_json, has_own_targets and name == "stdout"
                )
            )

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


def read_printed(run: Run, name: str) -> bytes:
    """Return what Terraform has printed to a stream, or nothing if kl has not read along."""
    path = _path_of(run, name)
    return path.read_bytes() if path.exists() else b""


def _path_of(run: Run, name: str) -> Path:
    return run.output.with_suffix(f".{name}")


def withheld_error(printed: bytes) -> bytes:
    """Return the event of a stale plan, which `run_reading` omits with `continues_json`."""
    return b"".join(_STALE.findall(printed))


@dataclass(frozen=True)
class _Stream:
    """Passes on what Terraform writes to a file."""

    unread: BinaryIO
    destination: Callable[[bytes], None]
    continues_json: bool
    has_own_targets: bool

    def pass_on(self, *, is_last: bool = False) -> None:
        """Report the new text. Until the last call, a part that may be removed is held back."""
        start = self.unread.tell()
        text = self.unread.read()
        if not is_last and (self.continues_json or self.has_own_targets):
            text = text[: text.rfind(b"\n") + 1]
            if self.has_own_targets:
                text = before_warnings(text)
            self.unread.seek(start + len(text))
        if self.continues_json:
            text = _REDUNDANT.sub(b"", text)
        if self.has_own_targets:
            text = without_targeting_warnings(text)
        with suppress(OSError):  # the apply outlives its terminal
            self.destination(text)

    def read_all(self) -> bytes:
        """Return the text from its beginning."""
        self.unread.seek(0)
        return self.unread.read()
