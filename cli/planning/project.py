"""The root module that `kl plan` and `kl apply` work in: its binary, its state, its runs."""

import os
import shutil
import uuid
from contextlib import suppress
from functools import cached_property
from typing import Any, BinaryIO, Final
from urllib.parse import parse_qsl, urlencode, urlsplit

import msgspec

from cli import client
from cli.configuration.addresses import addresses
from cli.configuration.cut import Cut
from cli.configuration.graph import Configuration
from cli.configuration.readers import Readers
from cli.configuration.statements import Statements
from cli.http_client import open_http
from cli.options import TERRAGRUNT_HINT
from cli.output import age, kl_command, name_part
from cli.planning.hints import print_notice
from cli.planning.runs import APPLY_LOCK, Run, is_applying, locked, unfinished_runs
from cli.terraform import flags
from cli.terraform.binary import TerraformBinary
from pyengine.errors import KilolockError
from pyengine.settings import Settings, split_state_url

# Terraform then waits for over four minutes while the server is unreachable.
RETRIES: Final = 12
# The backend takes them from variables if the configuration has none.
_ADDRESSES: Final = {
    "address": "TF_HTTP_ADDRESS",
    "lock_address": "TF_HTTP_LOCK_ADDRESS",
    "unlock_address": "TF_HTTP_UNLOCK_ADDRESS",
}


class Project:
    """The configuration in the current directory, with the state that `terraform init` recorded."""

    def __init__(self, binary: TerraformBinary, settings: Settings) -> None:
        """Read the record. Raises `invalid_configuration` if the state is not in Kilolock."""
        self.binary, self.settings = binary, settings
        self._runs: dict[Run, BinaryIO] = {}  # with their lock files
        self._directory_lock: BinaryIO | None = None
        if settings.state_url is None and (binary.directory / "terragrunt.hcl").exists():
            raise KilolockError("invalid_configuration", TERRAGRUNT_HINT)
        if settings.state_url is None:
            raise KilolockError(
                "invalid_configuration",
                "the backend of this directory is not Kilolock"
                if (binary.data / "terraform.tfstate").exists()
                else f"run this in the root module, after: {binary.name} init",
            )
        self.state = split_state_url(settings.state_url)[1]
        self.slice_name = slice_in(settings.state_url)
        self._record = msgspec.json.decode((binary.data / "terraform.tfstate").read_bytes())
        binary.variables.update(dict.fromkeys(flags.VARIABLES))  # flags.collect reads them

    @cached_property
    def configuration(self) -> Configuration:
        """Return the configuration as the binary reads it."""
        binary = self.binary
        return Configuration(binary.directory, binary.data, tofu=binary.is_tofu)

    @cached_property
    def statements(self) -> Statements:
        """Return its `moved`, `import` and `removed` blocks."""
        return Statements(self.configuration)

    @cached_property
    def readers(self) -> Readers:
        """Return its reversed graph."""
        return Readers(self.configuration)

    @cached_property
    def has_slice_token(self) -> bool:
        """Tell whether the token is limited to this slice: no temporary slices, no receipts."""
        return bool(self.slice_name and self.call("slice_access", slice=self.slice_name)["limited"])

    def call(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
        """Call a function of `kl` for the state."""

        async def work() -> bytes:
            async with open_http(self.settings) as server:
                return await server.call(function, {"state": self.state, **arguments})

        return client.decode(client.run(work))

    def new_run(self, cut: Cut | None = None) -> Run:
        """Make a directory, and the slice for a cut. Both last until `end_run` or `close`."""
        run = Run(self.binary.data / "kl" / f"run-{uuid.uuid4()}")
        if cut is not None:
            self.call(
                "create_slice",
                slice=run.name,
                permanent=False,
                writes=addresses(cut.writes) or [f"output.{run.name}"],  # it needs an address
                reads=addresses(cut.reads),
                seen=addresses(cut.seen),
            )
        return self.start_run(run)

    def start_run(self, run: Run) -> Run:
        """Make the directory of a run, and lock it."""
        run.directory.mkdir(parents=True, exist_ok=True)
        run.directory.chmod(0o700)  # plans have secrets
        self._runs[run] = locked(run.lock)
        return run

    def end_run(self, run: Run, *, keep_slice: bool = False) -> None:
        """Delete a run whose Terraform has ended, with locks that it may have left on its slice.

        keep_slice: for a saved plan, or for a state that is still to be saved.
        """
        self.abandon(run)
        if not keep_slice and not self.has_slice_token:
            self.delete_slice(run.name)
        shutil.rmtree(run.directory, ignore_errors=True)

    def abandon(self, run: Run) -> None:
        """Leave a run to `kl recover`."""
        if run in self._runs:
            self._runs.pop(run).close()

    def delete_slice(self, name: str) -> None:
        """Delete a slice with its locks, if it is still there."""
        try:
            self.call("delete_slice", slice=name, unlock=True)
        except KilolockError as exc:
            if exc.code not in ("slice_not_found", "state_not_found"):
                raise

    def close(self) -> None:
        """End all runs."""
        for run in list(self._runs):
            with suppress(KilolockError):  # the server is unreachable: `kl recover` does it later
                self.end_run(run)
        if self._directory_lock:
            self._directory_lock.close()

    def lock_of(self, run: Run) -> int:
        """Return a file descriptor. A Terraform that inherits it keeps the run alive without kl."""
        return self._runs[run].fileno()

    def lock_directory(self) -> int:
        """Wait for another apply in this directory, since both could leave an errored.tfstate."""
        if self._directory_lock is None:
            if is_applying(self.binary.data):
                print_notice(
                    "waiting for another kl apply in this directory, or for what it left running"
                )
            self._directory_lock = locked(self.binary.data / APPLY_LOCK)
        return self._directory_lock.fileno()

    def backend_address(self, name: str) -> str | None:
        """Return "address", "lock_address" or "unlock_address" of the backend."""
        return self._record["backend"]["config"].get(name) or os.environ.get(_ADDRESSES[name])

    def record(self, run: Run) -> bytes:
        """Return the record of `terraform init`, but for the slice of a run.

        The backend block stays in the configuration. So Terraform itself notices if it was edited
        since `init`.
        """
        config = self._record["backend"]["config"]
        changed: dict[str, Any] = {
            name: _with_slice(address, run.name)
            for name in _ADDRESSES
            if (address := self.backend_address(name))
        }
        changed["retry_max"] = max(RETRIES, config.get("retry_max") or 0)
        backend = self._record["backend"] | {"config": config | changed}
        return msgspec.json.encode(self._record | {"backend": backend})

    def status(self) -> dict[str, Any]:
        """Return kl.state_status, or nothing if the state does not exist yet."""
        if self.has_slice_token:
            return dict(self.call("slice_access", slice=self.slice_name))  # only its locks
        try:
            return dict(self.call("state_status"))
        except KilolockError as exc:
            if exc.code != "state_not_found":
                raise
        return {}

    def print_locks(self) -> None:
        """Say who is at work in the state, for how long, and who has asked for it."""
        status = self.status()
        for lock in status.get("locks", ()):
            scope = name_part(lock["addresses"], lock["slice"])
            print_notice(f"{lock['who']} locked {scope} {age(lock['age_seconds'])} ago")
        for other in status.get("waiting", ()):
            scope = name_part(other["addresses"], other["slice"])
            print_notice(
                f"{other['who']} asked for {scope}, and goes first for {other['seconds_left']}s"
            )
        if unfinished_runs(self.binary.data):
            recover = kl_command("recover")
            print_notice(f"an earlier apply in this directory did not finish; run: {recover}")


def slice_in(address: str) -> str:
    """Return the slice that a backend address names, or "" for the whole state."""
    name = dict(parse_qsl(urlsplit(address).query, keep_blank_values=True)).get("slice")
    if name == "":
        raise KilolockError(
            "invalid_configuration", "the address has an empty ?slice=; name a slice, or remove it"
        )
    return name or ""


def _with_slice(address: str, name: str) -> str:
    """Return the address of a slice. Proxies may need the other parameters."""
    parts = urlsplit(address)
    parameters = [(key, value) for key, value in parse_qsl(parts.query) if key != "slice"]
    return parts._replace(query=urlencode([*parameters, ("slice", name)])).geturl()
