"""What a plan or an apply keeps in `.terraform/kl`, and the file locks that show it is alive."""

import fcntl
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

APPLY_LOCK: Final = "kl/apply.lock"  # in the directory `.terraform`
# Where Terraform leaves what it could not save.
ERRORED: Final = "errored.tfstate"


@dataclass(frozen=True)
class Run:
    """One plan or apply. It has a directory and, in the native lane, a slice with the same name."""

    directory: Path

    @property
    def name(self) -> str:
        """Return the name of the slice."""
        return self.directory.name

    @property
    def plan(self) -> Path:
        """Return Terraform's plan file."""
        return self.directory / "plan"

    @property
    def lock(self) -> Path:
        """Return the file that is locked while `kl` or Terraform works on the run."""
        return self.directory / "lock"

    @property
    def apply_id(self) -> Path:
        """Return the file with the ID of its unfinished row in kl.apply_runs."""
        return self.directory / "apply_id"


def unfinished_runs(data: Path) -> list[Run]:
    """Return the runs that were cut off, and left something in the directory `.terraform`."""
    return [run for run in map(Run, (data / "kl").glob("run-*")) if not _is_locked(run.lock)]


def is_applying(data: Path) -> bool:
    """Tell whether a scoped apply runs in the directory that has this `.terraform`."""
    return _is_locked(data / APPLY_LOCK)


def locked(path: Path) -> BinaryIO:
    """Open a file and lock it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    file = path.open("wb")
    fcntl.flock(file, fcntl.LOCK_EX)
    return file


def _is_locked(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    return False
