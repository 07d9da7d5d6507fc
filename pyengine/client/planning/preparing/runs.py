"""The files of a plan or an apply in `.terraform/kl`, and the locks that show it is running."""

import fcntl
import shutil
import uuid
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from pyengine.client.configuration.syntax.addresses import addresses
from pyengine.client.terraform.key_spellings import other_spellings
from pyengine.errors import KilolockError

if TYPE_CHECKING:  # `kl status` needs none of these
    from pyengine.client.configuration.cutting.cut import Cut
    from pyengine.client.planning.preparing.state_client import StateClient
    from pyengine.client.planning.round_options import RoundOptions

_APPLY_LOCK: Final = "kl/apply.lock"  # in the directory `.terraform`
# Terraform writes a state that it could not save to this file.
ERRORED: Final = "errored.tfstate"


@dataclass(frozen=True)
class Run:
    """One plan or apply. It has a directory and, if it uses a cut, a slice of the same name."""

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
    def output(self) -> Path:
        """Return the file to which Terraform prints while kl reads along."""
        return self.directory / "output"

    @property
    def lock(self) -> Path:
        """Return the file that is locked while `kl` or Terraform works on the run."""
        return self.directory / "lock"

    @property
    def state(self) -> Path:
        """Return the file with the name of its state. Several roots may share `.terraform`."""
        return self.directory / "state"

    @property
    def apply_id(self) -> Path:
        """Return the file with the ID of its unfinished row in kl.apply_runs."""
        return self.directory / "apply_id"


class Runs:
    """The runs that this process has started in one root module."""

    def __init__(self, data: Path, state: "StateClient") -> None:
        """Keep the files of the runs below `data`, the `.terraform` directory."""
        self._data, self._state = data, state
        self._active: dict[Run, BinaryIO] = {}  # with their lock files
        self._without_slice: set[Run] = set()
        self._apply_lock: BinaryIO | None = None

    def new(self) -> Run:
        """Make a directory, which lasts until `end` or `close`."""
        run = self.start(f"run-{uuid.uuid4()}")
        self._without_slice.add(run)
        return run

    def new_with_slice(self, cut: "Cut", options: "RoundOptions") -> Run:
        """Make a directory, and the slice for a cut. Both last until `end` or `close`."""
        name = f"run-{uuid.uuid4()}"
        writes, reads, seen = cut.writes, cut.reads, cut.seen
        if not options.takes_lock:
            writes, reads, seen = set(), set(), writes | reads | seen
        spellings = [other for address in options.hidden for other in other_spellings(address)]
        self._state.create_slice(
            name,
            writes=addresses(writes) or [f"output.{name}"],  # it needs an address
            reads=addresses(reads),
            seen=addresses(seen),
            hidden=[*options.hidden, *spellings, *options.idle],
        )
        return self.start(name)

    def start(self, name: str) -> Run:
        """Make the directory of a run, and lock it."""
        run = Run(self._data / "kl" / name)
        run.directory.mkdir(parents=True, exist_ok=True)
        run.directory.chmod(0o700)  # plans have secrets
        self._active[run] = _locked(run.lock)
        run.state.write_text(self._state.name, "utf-8")
        return run

    def unfinished(self) -> list[Run]:
        """Return the interrupted runs of this state, and those that name none."""
        found = []
        for run in unfinished_runs(self._data):
            name = run.state.read_text("utf-8") if run.state.exists() else ""
            if name in ("", self._state.name):
                found.append(run)
        return found

    def end(self, run: Run, *, keep_slice: bool = False) -> None:
        """Delete a run whose Terraform has ended, with locks that it may have left on its slice.

        Set `keep_slice` if a saved plan needs the slice, or if a state is still to be saved to it.
        """
        self.abandon(run)
        if not (keep_slice or run in self._without_slice or self._state.has_slice_token):
            self._state.delete_slice(run.name)
        shutil.rmtree(run.directory, ignore_errors=True)

    def abandon(self, run: Run) -> None:
        """Leave a run to `kl recover`."""
        if run in self._active:
            self._active.pop(run).close()

    def close(self) -> None:
        """End all runs."""
        for run in list(self._active):
            with suppress(KilolockError):  # the server is unreachable: `kl recover` does it later
                self.end(run)
        if self._apply_lock:
            # A process that a provisioner has left running would keep the inherited lock.
            fcntl.flock(self._apply_lock, fcntl.LOCK_UN)
            self._apply_lock.close()
            self._apply_lock = None

    def lock_of(self, run: Run) -> int:
        """Return a file descriptor. A Terraform that inherits it keeps the run alive without kl."""
        return self._active[run].fileno()

    def lock_directory(self) -> int:
        """Wait for another apply in this directory, since both could leave an errored.tfstate."""
        if self._apply_lock is None:
            if is_applying(self._data):
                self._state.reporter.notice(
                    "waiting for another kl apply in this directory, or for its Terraform process"
                )
            self._apply_lock = _locked(self._data / _APPLY_LOCK)
        return self._apply_lock.fileno()


def unfinished_runs(data: Path) -> list[Run]:
    """Return the runs that were interrupted, and left files in the directory `.terraform`."""
    return [run for run in map(Run, (data / "kl").glob("run-*")) if not _is_locked(run.lock)]


def is_applying(data: Path) -> bool:
    """Return whether a kl apply runs in the directory that has this `.terraform`."""
    return _is_locked(data / _APPLY_LOCK)


def _locked(path: Path) -> BinaryIO:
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
