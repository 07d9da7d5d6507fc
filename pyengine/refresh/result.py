"""The options and the result of a refresh."""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Literal
from uuid import UUID

from msgspec import Struct, field

from pyengine.provider.errors import Diagnostic

Progress = Callable[[int, int], None]
Status = Literal["succeeded", "failed", "cancelled"]


class Options(Struct, frozen=True):
    """How to refresh. `timeout` and `lock_timeout` are seconds; no `timeout` means no limit.

    upgrade: write objects with the provider's schema version, even if it is newer than theirs.
    skip_relative_paths: outside the root module, skip a missing file that has a relative path.
    """

    concurrency: int
    parallelism: int = 10
    fail_fast: bool = False
    dry_run: bool = False
    accept_deletions: bool = False
    upgrade: bool = False
    timeout: int | None = None
    lock_timeout: int = 60
    slice: str = ""
    skip_relative_paths: bool = False


class ProviderBlock(Struct, frozen=True):
    """The arguments of a provider block as JSON, or the reason why they are unknown.

    defaults: the variables that the block reads and that took their default values.
    """

    config: bytes | None = None
    problem: str = ""
    defaults: Sequence[str] = ()


# The earlier name is public.
Block = ProviderBlock


class Root(Struct, frozen=True):
    """The inputs that a refresh takes from the root module of its state.

    blocks: by provider address. ignore_changes: attribute paths by the address of their resource
    block, or None if the configuration cannot be read.
    """

    directory: Path
    blocks: Mapping[str, ProviderBlock]
    ignore_changes: Mapping[str, Sequence[str]] | None


class Change(Struct, frozen=True):
    """An object that changed. `kind`: changed, deleted, ignored, computed, normalized or settled.

    is_kept: the object is gone, but stays in the state, because nothing confirms the deletion.
    """

    address: str
    deposed: str | None
    kind: str
    is_kept: bool

    @property
    def is_drift(self) -> bool:
        """Return whether `kl drift` lists this change by default."""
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
    """A provider that crashed. `address` is the first object that failed as a result."""

    provider: str
    address: str
    exit_code: int | None
    output: str


class Result(Struct):
    """The result of a refresh. `from_...` is the version read, and `to_...` the one written.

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
    slice: str = ""
