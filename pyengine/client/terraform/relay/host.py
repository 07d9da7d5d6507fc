"""The provider relay of an apply, in a process of its own that outlives kl.

If kl is killed, Terraform finishes its apply, so its providers must not die with kl. The host reads
its request from a pipe, the *lifeline*, which Terraform inherits. It ends when kl writes another
line, or when both kl and Terraform have exited, which closes the pipe. But it never ends while
Terraform is connected: kl may have seen only the end of a wrapper script.

The host stays in kl's process group, so that a signal for the group reaches the plugins as it does
without kl, and a credential program can prompt. The host survives every signal that a plugin does.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.terraform.relay.plugins import Plugin
from pyengine.client.terraform.signals import SURVIVED_SIGNALS

_TO_KL: Final = 1  # the descriptor of the host's standard output


class _Request(Struct, frozen=True):
    directory: bytes
    environ: dict[bytes, bytes]
    # The fields of each `Plugin`.
    plugins: list[tuple[str, bytes, str, str]]
    texts: list[bytes]


@dataclass
class Host:
    """A running host, as kl sees it."""

    # Terraform must inherit this descriptor, and get these variables.
    lifeline: int
    variables: dict[str, str]
    # Why the relay has failed, and the messages of crashed plugins. Known once the host has ended.
    problems: list[str] = field(default_factory=list)


@contextmanager
def hosting(
    directory: Path, environ: Mapping[str, str], plugins: Sequence[Plugin], texts: list[bytes]
) -> Iterator[Host]:
    """Serve plugins as `RelaySession.serving` does. A host that cannot start serves none."""
    request = _Request(
        os.fsencode(directory),
        {os.fsencode(name): os.fsencode(value) for name, value in environ.items()},
        [(one.source, os.fsencode(one.executable), one.hash, one.variables) for one in plugins],
        texts,
    )
    receiving, lifeline = os.pipe()
    # -P: the working directory may be any checkout, so Python must import nothing from it.
    command = [sys.executable, "-P", "-m", __name__, str(receiving)]
    with subprocess.Popen(command, stdout=PIPE, stderr=DEVNULL, pass_fds=[receiving]) as process:
        os.close(receiving)
        assert process.stdout is not None
        try:
            _send(lifeline, request)
            host = Host(lifeline, msgspec.json.decode(process.stdout.readline() or b"{}"))
            yield host
            _send(lifeline, "end")
            host.problems = msgspec.json.decode(process.stdout.readline() or b"[]")
        finally:
            os.close(lifeline)


def _serve(lifeline_descriptor: int) -> None:
    for number in SURVIVED_SIGNALS:
        signal.signal(number, lambda *_: None)  # the plugins would inherit SIG_IGN
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # as for Terraform and its own plugins
    # Only the host needs gRPC, which takes time to import.
    from pyengine.client.terraform.relay.session import RelaySession

    with open(lifeline_descriptor, "rb") as lifeline:
        request = msgspec.json.decode(lifeline.readline(), type=_Request)
        environ = {os.fsdecode(name): os.fsdecode(value) for name, value in request.environ.items()}
        plugins = [
            Plugin(source, Path(os.fsdecode(executable)), digest, variables)
            for source, executable, digest, variables in request.plugins
        ]
        session = RelaySession(Path(os.fsdecode(request.directory)), environ)
        with session.serving(plugins, request.texts):
            _send(_TO_KL, session.variables)
            lifeline.readline()
            session.wait_until_unused()
            failure = session.failure(b"")
    _send(_TO_KL, [*session.panics, *([failure] if failure else [])])


def _send(descriptor: int, message: object) -> None:
    """Write a line of JSON, unless the other process has been killed."""
    with suppress(BrokenPipeError), open(descriptor, "wb", closefd=False) as pipe:
        pipe.write(msgspec.json.encode(message) + b"\n")


if __name__ == "__main__":
    _serve(int(sys.argv[1]))
