"""The Terraform folder that `kl plan` and `kl apply` work in: its program, its state, its runs."""

import fcntl
import os
import shutil
import subprocess
import uuid
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, BinaryIO, Final
from urllib.parse import parse_qsl, urlencode, urlsplit

import click
import msgspec
from msgspec import Struct

from cli.client import call, use
from cli.configuration.graph import Configuration
from cli.options import settings_of, slice_of
from cli.output import age, name_part
from cli.planning.terraform import Program
from pyengine.errors import KilolockError

# Terraform then waits for over four minutes while the server is away.
_RETRIES: Final = 12
# The backend takes them from variables if the configuration has none.
_ADDRESSES: Final = {
    "address": "TF_HTTP_ADDRESS",
    "lock_address": "TF_HTTP_LOCK_ADDRESS",
    "unlock_address": "TF_HTTP_UNLOCK_ADDRESS",
}
_APPLY_LOCK: Final = "kl/apply.lock"  # in the folder `.terraform`
# Where Terraform leaves what it could not save.
ERRORED: Final = "errored.tfstate"


@dataclass(frozen=True)
class Run:
    """One plan or apply of a part. It has a folder, and a slice of the state with the same name."""

    folder: Path

    @property
    def name(self) -> str:
        """Return the name of the slice."""
        return self.folder.name

    @property
    def plan(self) -> Path:
        """Return Terraform's plan file."""
        return self.folder / "plan"

    @property
    def lock(self) -> Path:
        """Return the file that is locked while `kl` or Terraform works on the run."""
        return self.folder / "lock"

    @property
    def is_at_work(self) -> bool:
        """Tell whether `kl` or Terraform still works on it."""
        return _is_locked(self.lock)


def unfinished_runs(data: Path) -> list[Run]:
    """Return the runs that were cut off, and left something in the folder `.terraform`."""
    return [run for run in map(Run, (data / "kl").glob("run-*")) if not run.is_at_work]


class Lock(Struct, frozen=True):
    """A lock of somebody, as kl.state_status describes it."""

    who: str
    slice: str | None
    addresses: list[str]
    age_seconds: int


class Project:
    """The configuration in the current folder, with the state that `terraform init` recorded."""

    def __init__(self, ctx: click.Context, program: Program) -> None:
        """Read the record. Raises `invalid_configuration` if the state is not in Kilolock."""
        self.program = program
        self._ctx = ctx
        self._runs: dict[Run, BinaryIO] = {}  # with their lock files
        self._folder_locks: list[BinaryIO] = []  # at most one
        ctx.ensure_object(dict)["of_folder"] = True
        if settings_of(ctx).state_url is None:
            raise KilolockError(
                "invalid_configuration",
                "the backend of this folder is not Kilolock"
                if (program.data / "terraform.tfstate").exists()
                else f"run this in the Terraform folder, after: {program.name} init",
            )
        self.state, self.slice_name = slice_of(ctx)
        self._record = msgspec.json.decode((program.data / "terraform.tfstate").read_bytes())
        ctx.call_on_close(self._end_runs)

    @cached_property
    def configuration(self) -> Configuration:
        """Return the configuration as the program reads it."""
        program = self.program
        return Configuration(program.folder, program.data, tofu=program.is_tofu)

    def call(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
        """Call a function of `kl` for the state."""
        return call(self._ctx, function, state=self.state, **arguments)

    def new_run(self, writes: list[str], reads: list[str], seen: list[str]) -> Run:
        """Make a slice of the state, and a folder. Both last until `end_run` or the end of `kl`."""
        run = Run(self.program.data / "kl" / f"run-{uuid.uuid4()}")
        parts = {"writes": writes, "reads": reads, "seen": seen}
        self.call("create_slice", slice=run.name, permanent=False, **parts)
        return self.start_run(run)

    def start_run(self, run: Run) -> Run:
        """Make the folder of a run, and lock it."""
        run.folder.mkdir(parents=True, exist_ok=True)
        run.folder.chmod(0o700)  # plans have secrets
        self._runs[run] = _locked(run.lock)
        return run

    def end_run(self, run: Run, *, keep_slice: bool = False) -> None:
        """Delete a run whose Terraform has ended, with locks that it may have left.

        keep_slice: for a saved plan, or for a state that is still to be saved.
        """
        if run in self._runs:
            self._runs.pop(run).close()
        if not keep_slice:
            self.delete_slice(run.name)
        shutil.rmtree(run.folder, ignore_errors=True)

    def delete_slice(self, name: str) -> None:
        """Delete a slice with its locks, if it is still there."""
        try:
            self.call("delete_slice", slice=name, unlock=True)
        except KilolockError as exc:
            if exc.code not in ("slice_not_found", "state_not_found"):
                raise

    def _end_runs(self) -> None:
        for run in list(self._runs):
            with suppress(KilolockError):  # the server is away: `kl recover` does it later
                self.end_run(run)

    def lock_folder(self) -> None:
        """Wait for another apply in this folder. Both could leave an errored.tfstate."""
        if not self._folder_locks:
            if is_applying(self.program.data):
                tell("waiting for another kl apply in this folder, or for what it left running")
            self._folder_locks.append(_locked(self.program.data / _APPLY_LOCK))

    def record(self, run: Run) -> bytes:
        """Return the record of `terraform init`, but for the slice of a run.

        The backend block stays in the configuration. So Terraform itself notices if it was edited
        since `init`.
        """
        config = self._record["backend"]["config"]
        changed: dict[str, Any] = {
            name: _with_slice(address, run.name)
            for name, variable in _ADDRESSES.items()
            if (address := config.get(name) or os.environ.get(variable))
        }
        changed["retry_max"] = max(_RETRIES, config.get("retry_max") or 0)
        backend = self._record["backend"] | {"config": config | changed}
        return msgspec.json.encode(self._record | {"backend": backend})

    def run_in(self, run: Run, root: Path, words: Sequence[str], **options: Any) -> int:  # noqa: ANN401
        """Run the program in the scratch folder of a run. options: those of Popen."""
        variables = {
            "TF_DATA_DIR": None,
            "TF_IN_AUTOMATION": "1",  # without hints about the plan file
        }
        locks = [self._runs[run].fileno()]
        return self.program.run(
            words, root, variables, stdin=subprocess.DEVNULL, pass_fds=locks, **options
        )

    def apply(self, plan: Path, flags: Sequence[str], *, quiet: bool = False) -> int:
        """Apply a plan in the real folder. Terraform prints to the terminal itself.

        If `kl` is killed, Terraform goes on, and the folder stays locked.
        """
        self.lock_folder()
        output = subprocess.DEVNULL if quiet else None
        return self.program.run(
            ["apply", *flags, str(plan)],
            pass_fds=[file.fileno() for file in self._folder_locks],
            stdout=output,
            stderr=output,
        )

    def tell_locks(self) -> None:
        """Say who is at work in the state, for how long, and who has asked for it."""
        try:
            status = self.call("state_status")
        except KilolockError as exc:
            if exc.code == "state_not_found":
                return
            raise
        for lock in msgspec.convert(status["locks"], list[Lock]):
            part = name_part(lock.addresses, lock.slice)
            tell(f"{lock.who} locked {part} {age(lock.age_seconds)} ago")
        for other in status["waiting"]:
            part = name_part(other["addresses"], other["slice"])
            tell(f"{other['who']} asked for {part}, and goes first for {other['seconds_left']}s")
        if unfinished_runs(self.program.data):
            tell("an earlier apply in this folder did not finish; run: kl recover")

    def require_not_deleted(self) -> None:
        """Raise if the state was deleted. A plan would create everything again."""
        for deleted in call(self._ctx, "list_deleted_states"):
            if deleted["name"] == self.state:
                raise KilolockError(
                    "state_not_found",
                    f"{deleted['deleted_by']} deleted the state {self.state}; to bring it back,"
                    f" run: kl undelete {self.state}; to begin anew: {self.program.name} apply",
                )

    def skipped_outputs(self, run: Run) -> set[str]:
        """Return the outputs that the last write of a run left out."""
        return {
            name for made in self.call("list_slices", slice=run.name) for name in made["skipped"]
        }

    def save(self, document: bytes) -> None:
        """Write a document that Terraform could not save, with the lock that it may still have."""
        try:
            lineage = msgspec.json.decode(document)["lineage"]
        except (msgspec.DecodeError, LookupError, TypeError):
            raise KilolockError("invalid_request", f"{ERRORED} is not a state") from None
        found = [made for made in self.call("list_slices") if made["lineage"] == lineage]
        if not found:
            current = self.call("state_status")["current_version"] or {}
            raise KilolockError(
                "invalid_request",
                f"{ERRORED} is of the whole state; run: kl state push {ERRORED}; then delete it"
                if current.get("lineage") == lineage
                else f"{ERRORED} belongs to another state than {self.state}, or was saved already",
            )
        if found[0]["outdated"]:
            raise KilolockError(
                "state_serial_conflict",
                f"somebody has changed this part since your apply lost its lock, so {ERRORED} was"
                f" not saved; to see what it has, run: {self.program.name} state list"
                f" -state={ERRORED}; import what the state lacks, and delete the file",
            )
        name, ids = found[0]["slice"], found[0]["lock_ids"]
        options = {"slice": name} | ({"ID": ids[0]} if ids else {})
        use(self._ctx, lambda client: client.write_state(self.state, document, options))
        self.delete_slice(name)


def is_applying(data: Path) -> bool:
    """Tell whether an apply of a part runs in the folder that has this `.terraform`."""
    return _is_locked(data / _APPLY_LOCK)


def _is_locked(path: Path) -> bool:
    """Tell whether a process has locked a file."""
    try:
        with path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except FileNotFoundError:
        return False
    except BlockingIOError:
        return True
    return False


def _locked(path: Path) -> BinaryIO:
    """Open a file and lock it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    file = path.open("wb")
    fcntl.flock(file, fcntl.LOCK_EX)
    return file


def _with_slice(address: str, name: str) -> str:
    """Return the address of a slice. Proxies may need the other parameters."""
    parts = urlsplit(address)
    parameters = [(key, value) for key, value in parse_qsl(parts.query) if key != "slice"]
    return parts._replace(query=urlencode([*parameters, ("slice", name)])).geturl()


def tell(message: str) -> None:
    """Write a line for people. Standard output is for what Terraform prints."""
    click.echo(f"kl: {message}", err=True)
