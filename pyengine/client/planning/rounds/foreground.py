"""Run Terraform with the inherited standard streams, through the provider relay.

The user must not see the errors of a run that is then repeated without the relay. So standard error
is buffered, and everything else appears as Terraform prints it.
"""

import os
import tempfile
import termios
import tty
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any, BinaryIO

from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.rounds.relaying import Texts, run_relayed
from pyengine.client.reporter import Reporter
from pyengine.client.terraform import flags


def run_command(root: RootModule, args: Sequence[str], texts: Texts) -> int:
    """Run a command that neither plans nor applies, such as `show`. Return the exit code."""
    variables = {name: os.environ.get(name) for name in flags.VARIABLES}
    code, errors = 0, bytearray()

    def attempt(attach: Mapping[str, str]) -> bytes:
        nonlocal code
        errors.clear()
        with buffering_errors(root.reporter, errors) as options:
            code = root.binary.run(args, variables=variables | dict(attach), **options)
        return bytes(errors) if code else b""

    run_relayed(root, attempt, texts, variables=variables)
    root.reporter.error_output(bytes(errors))
    return code


@contextmanager
def buffering_errors(reporter: Reporter, buffered: bytearray) -> Iterator[dict[str, Any]]:
    """Yield the options for `Popen` that collect standard error in `buffered`.

    Terraform wraps its errors at the width of the terminal. So if the user has a terminal,
    Terraform gets a pseudoterminal of the same size.
    """
    size = reporter.error_size()
    if size is None:
        with tempfile.TemporaryFile() as file:
            yield {"stderr": file}
            file.seek(0)
            buffered.extend(file.read())
        return
    ours, theirs = os.openpty()
    with open(ours, "rb", buffering=0) as terminal, ThreadPoolExecutor(1) as thread:  # noqa: PTH123
        try:
            tty.setraw(theirs)
            termios.tcsetwinsize(theirs, size)
            thread.submit(_read_to_end, terminal, buffered)
            yield {"stderr": theirs}
        finally:
            os.close(theirs)


def _read_to_end(terminal: BinaryIO, buffered: bytearray) -> None:
    with suppress(OSError):  # Linux reports the end of a terminal as an error
        while data := terminal.read(1 << 16):
            buffered.extend(data)
