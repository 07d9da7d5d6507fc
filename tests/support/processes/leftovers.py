"""Check that provider programs leave no process and no socket behind."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil
import pytest

from tests.support.processes.waiting import wait_for


def is_alive(process: psutil.Process) -> bool:
    """Return whether a process still runs. It can be reaped between the two questions."""
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False


@contextmanager
def nothing_left() -> Iterator[None]:
    """Fail if something that started inside the block stays, or a file in its temporary folder."""
    # The path of a socket must be short, whatever TMPDIR says.
    with (
        tempfile.TemporaryDirectory(prefix="kl-", dir="/tmp") as folder,
        pytest.MonkeyPatch.context() as patched,
    ):
        patched.setattr(tempfile, "tempdir", folder)
        before = set(psutil.Process().children(recursive=True))
        yield
        wait_for(
            lambda: (
                set(psutil.Process().children(recursive=True)) <= before
                and not list(Path(folder).iterdir())
            )
        )
