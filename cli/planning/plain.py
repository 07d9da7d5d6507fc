"""Terraform's own `plan` and `show` of the whole configuration, through the provider relay.

The user must not see the errors of a run that is then repeated without the relay. So the stream
with the errors is buffered, and everything else appears as Terraform prints it.
"""

import os
import sys
import tempfile
import termios
import tty
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from cli.output import print_output
from cli.planning.relaying import run_relayed, texts_of_file, texts_of_plan
from cli.planning.root_module import RootModule
from cli.planning.rounds import CHANGES, pass_progress, reports_error
from cli.terraform import flags
from pyengine.errors import EXIT_FAILED


def run_whole(root: RootModule, args: Sequence[str]) -> int:
    """Run `plan FLAGS` or `show FLAGS FILE`. Return the exit code."""
    is_show = args[0] == "show"
    given = [] if is_show else [*flags.from_environment("plan"), *args]
    is_json = flags.is_on(given, "-json")
    variables = {name: os.environ.get(name) for name in flags.VARIABLES}
    code, buffered = 0, bytearray()

    def attempt(attach: Mapping[str, str]) -> bytes:
        nonlocal code
        buffered.clear()
        if is_show and not attach:
            code = root.binary.run(args, variables=variables)
            return b""
        with (_buffering_json if is_json else _buffering_stderr)(buffered) as options:
            code = root.binary.run(args, variables=variables | dict(attach), **options)
        if code in (0, CHANGES) and reports_error(bytes(buffered)):
            code = EXIT_FAILED
            for name in flags.values(given, "-out")[-1:]:  # Terraform would apply it
                (root.directory / name).unlink(missing_ok=True)
        return b"" if code in (0, CHANGES) else bytes(buffered)

    def texts() -> list[bytes] | None:
        if is_show:
            return texts_of_file(root.directory / args[-1])
        return texts_of_plan(root, root.configuration, root.state.slice_name)

    stream = sys.stdout if is_json else sys.stderr
    if not stream:  # it is closed
        return root.binary.run(args, variables=variables)
    run_relayed(root, attempt, texts, variables=variables)
    stream.buffer.write(buffered)
    stream.flush()
    return code


@contextmanager
def _buffering_json(buffered: bytearray) -> Iterator[dict[str, Any]]:
    """Pass on the progress lines of standard output, and collect the others."""
    # Not a pipe: if kl is killed, Terraform must still be able to release its lock.
    with tempfile.NamedTemporaryFile() as file, Path(file.name).open("rb") as unread:
        yield {"stdout": file, "watch": lambda _: pass_progress(unread, print_output)}
        buffered.extend(unread.read())


@contextmanager
def _buffering_stderr(buffered: bytearray) -> Iterator[dict[str, Any]]:
    """Collect standard error. Terraform wraps its errors at the width of that terminal."""
    if not sys.stderr.isatty():
        with tempfile.TemporaryFile() as file:
            yield {"stderr": file}
            file.seek(0)
            buffered.extend(file.read())
        return
    ours, theirs = os.openpty()
    with open(ours, "rb", buffering=0) as terminal, ThreadPoolExecutor(1) as thread:  # noqa: PTH123
        try:
            tty.setraw(theirs)
            termios.tcsetwinsize(theirs, termios.tcgetwinsize(sys.stderr))
            thread.submit(_read_to_end, terminal, buffered)
            yield {"stderr": theirs}
        finally:
            os.close(theirs)


def _read_to_end(terminal: BinaryIO, buffered: bytearray) -> None:
    with suppress(OSError):  # Linux reports the end of a terminal as an error
        while data := terminal.read(1 << 16):
            buffered.extend(data)
