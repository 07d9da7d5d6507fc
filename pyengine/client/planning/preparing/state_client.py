"""A synchronous client for a root module's own state on its Kilolock server.

Most requests call a SQL function of the server's schema `kl`.

The backend address may name a permanent slice, and a scoped plan creates a temporary one.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Any

from pyengine.client.connections.http_client import HttpClient
from pyengine.client.invocation import Invocation
from pyengine.client.reporter import Reporter
from pyengine.client.text import name_part
from pyengine.errors import KilolockError
from pyengine.settings import Settings
from pyengine.settings.state_url import StateUrl
from pyengine.text.wording import age


class StateClient:
    """A client for the state that `settings.state_url` names."""

    def __init__(self, invocation: Invocation, settings: Settings) -> None:
        assert settings.state_url is not None
        self._invocation = invocation
        self._settings = settings
        url = StateUrl.read(settings.state_url)
        self.name = url.state
        # The slice in the backend address, or "" for the whole state.
        self.slice_name = url.slice

    @property
    def reporter(self) -> Reporter:
        """Return the command's reporter."""
        return self._invocation.reporter

    @cached_property
    def has_slice_token(self) -> bool:
        """Return whether the token is limited to this slice, so that it cannot create others."""
        return bool(self.slice_name and self.call("slice_access", slice=self.slice_name)["limited"])

    @cached_property
    def block_sizes(self) -> dict[str, int]:
        """Return the number of instances of each block that has several, in the latest outline."""
        return dict(self.read_outline()["instances"])

    @cached_property
    def examined_providers(self) -> frozenset[str]:
        """Return the sources in the server's view kl.examined_providers."""
        return frozenset(self.read_outline()["examined_providers"])

    def call(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
        """Call a function of `kl` for the state."""
        return self.call_server(function, state=self.name, **arguments)

    def call_server(self, function: str, **arguments: Any) -> Any:  # noqa: ANN401 - any JSON
        """Call any function of `kl` on the state's server."""
        return self._invocation.connections.call_server(self._settings, function, **arguments)

    def read(self, slice_name: str) -> bytes:
        """Return the document that Terraform would get, or nothing if there is no state yet."""

        async def work(server: HttpClient) -> bytes:
            pieces = server.read_state(self.name, {"slice": slice_name})
            return b"".join([piece async for piece in pieces])

        try:
            return self._invocation.connections.use_server(self._settings, work)
        except KilolockError as exc:
            if exc.code != "state_not_found":
                raise
        return b""

    def read_outline(self) -> dict[str, Any]:
        """Return kl.state_outline."""
        outline = dict(self.call("state_outline", slice=self.slice_name))
        self.block_sizes = outline["instances"]
        self.examined_providers = frozenset(outline["examined_providers"])
        return outline

    def read_version_no(self) -> int:
        """Return the number of the current version, or 0 if there is no state yet."""
        return int(self.read_outline()["version_no"])

    def write(self, document: bytes, slice_name: str, lock_id: str) -> None:
        """Store a document as Terraform would."""
        options = {"slice": slice_name, "ID": lock_id}
        self._invocation.connections.use_server(
            self._settings, lambda http: http.write_state(self.name, document, options)
        )

    def create_slice(self, name: str, **addresses: Sequence[str]) -> None:
        """Create a temporary slice with a unique name."""
        try:
            self.call(
                "create_slice", slice=name, permanent=False, root_slice=self.slice_name, **addresses
            )
        except KilolockError as exc:
            # Only an earlier attempt of this request can have used the name.
            already_exists = exc.code == "invalid_request" and exc.details == {"slice": name}
            if not already_exists:
                raise

    def delete_slice(self, name: str) -> None:
        """Delete a slice with its locks, if it is still there."""
        try:
            self.call("delete_slice", slice=name, unlock=True)
        except KilolockError as exc:
            if exc.code not in ("slice_not_found", "state_not_found"):
                raise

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

    def report_locks(self) -> None:
        """Report the state's active locks and queued lock requests."""
        status = self.status()
        for lock in status.get("locks", ()):
            scope = name_part(lock["addresses"], lock["slice"])
            line = f"{lock['who']} locked {scope} {age(lock['age_seconds'])} ago"
            self.reporter.notice(f"{line}: {lock['reason']}" if lock.get("reason") else line)
        for other in status.get("waiting", ()):
            scope = name_part(other["addresses"], other["slice"])
            self.reporter.notice(
                f"{other['who']} is waiting to lock {scope}, and keeps its queue position for"
                f" {age(other['seconds_left'])}"
            )


@contextmanager
def bookkeeping(reporter: Reporter, task: str) -> Iterator[None]:
    """Keep a KilolockError in an optional task from failing the plan or the apply.

    An unexpected error becomes the notice "cannot TASK".
    """
    try:
        yield
    except KilolockError as exc:
        if exc.code not in ("forbidden", "state_not_found"):  # a read-only token, or a first plan
            reporter.notice(f"cannot {task}: {exc.message}")
