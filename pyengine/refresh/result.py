"""The options and the result of a refresh."""

from collections.abc import Callable
from typing import Literal
from uuid import UUID

from msgspec import Struct, field

from pyengine.provider.errors import Diagnostic

Progress = Callable[[int, int], None]
Status = Literal["succeeded", "failed", "cancelled"]


class Options(Struct, frozen=True):
    """How to refresh. `timeout` and `lock_timeout` are seconds; no `timeout` means no limit.

    upgrade: write objects with the schema version of the provider, if theirs is an older one.
    """

    concurrency: int
    parallelism: int = 10
    fail_fast: bool = False
    dry_run: bool = False
    accept_deletions: bool = False
    upgrade: bool = False
    timeout: int | None = None
    lock_timeout: int = 60


class Change(Struct, frozen=True):
    """An object that changed. `kind`: changed, deleted, computed, normalized, or settled drift.

    is_kept: it is gone, but stays in the state, because nothing confirms the deletion.
    """

    address: str
    deposed: str | None
    kind: str
    is_kept: bool

    @property
    def is_drift(self) -> bool:
        """Tell whether `kl drift` lists it by default."""
        return self.kind in ("changed", "deleted")

    def __str__(self) -> str:
        return f"{self.address} (deposed {self.deposed})" if self.deposed else self.address


class Message(Struct, frozen=True):
    """A problem with an object, or with the configuration of a provider if there is no address."""

    provider: str
    address: str | None
    code: str
    message: str
    diagnostics: tuple[Diagnostic, ...] = ()


class Crash(Struct, frozen=True):
    """A provider that ended by itself. `address` is the first object that failed as a result."""

    provider: str
    address: str
    exit_code: int | None
    output: str


class Result(Struct):
    """The result of a refresh. It read the version `from_...` and wrote the version `to_...`.

    providers: the versions that ran.
    """

    state: str
    refresh_run_id: UUID
    from_version_no: int
    from_serial: int
    dry_run: bool
    status: Status = "succeeded"
    to_version_no: int | None = None
    to_serial: int | None = None
    resources_checked: int = 0
    resources_skipped: int = 0
    resources_superseded: int = 0
    providers: dict[str, str] = field(default_factory=dict)
    changes: list[Change] = field(default_factory=list)
    failures: list[Message] = field(default_factory=list)
    warnings: list[Message] = field(default_factory=list)
    # The last output of each provider that crashed.
    outputs: dict[str, str] = field(default_factory=dict)
    error_summary: str | None = None
    crashes: list[Crash] = field(default_factory=list)
