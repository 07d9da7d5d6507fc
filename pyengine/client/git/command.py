"""Run git. It is optional, so a missing binary is a failure like any other."""

import os
import shutil
import subprocess
from collections.abc import Generator, Iterable, Mapping
from pathlib import Path
from typing import Final

_BLOCK_BYTES: Final = 1 << 14


def output(
    directory: Path,
    *args: str,
    lines: Iterable[bytes] = (),
    variables: Mapping[str, str] | None = None,
) -> bytes | None:
    """Return the output of a git command, or None if it fails. `lines` are its standard input."""
    binary = shutil.which("git")
    if binary is None:
        return None
    done = subprocess.run(
        [binary, "-C", directory, *args],
        check=False,
        capture_output=True,
        input=b"".join(line + b"\n" for line in lines),
        env=os.environ | dict(variables) if variables else None,
    )
    return None if done.returncode else done.stdout


def failure(directory: Path, *args: str) -> str | None:
    """Return git's reason, as one line, if a command fails."""
    binary = shutil.which("git")
    if binary is None:
        return "git is not installed"
    done = subprocess.run(
        [binary, "-C", directory, *args], check=False, capture_output=True, input=b""
    )
    reason = " ".join(done.stderr.decode(errors="replace").split())
    return (reason or f"exit status {done.returncode}") if done.returncode else None


def paths(top: Path, *args: str) -> list[Path]:
    """Return the files that a command with -z names, or none if it fails."""
    names = (output(top, *args) or b"").split(b"\0")
    return [top / os.fsdecode(name) for name in names if name]


def words(directory: Path, *args: str, lines: Iterable[bytes] = ()) -> list[str]:
    """Return the IDs that a git command prints, or none if it fails."""
    return (output(directory, *args, lines=lines) or b"").decode().split()


def fields(directory: Path, *args: str) -> Generator[bytes, None, None]:
    """Yield the fields that a command with -z prints. Closing the generator ends the command."""
    binary = shutil.which("git")
    if binary is None:
        return
    with subprocess.Popen(
        [binary, "-C", directory, *args],
        bufsize=0,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    ) as process:
        assert process.stdout is not None
        unfinished = b""
        while block := process.stdout.read(_BLOCK_BYTES):
            *finished, unfinished = (unfinished + block).split(b"\0")
            yield from finished
