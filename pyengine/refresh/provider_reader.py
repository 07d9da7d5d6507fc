"""Read all objects of a state from their providers, and collect what a commit needs."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final

import msgspec
from msgspec import Raw
from msgspec.structs import replace

from pyengine.codec import CodecError
from pyengine.errors import KilolockError
from pyengine.provider.discovery import FoundProvider
from pyengine.provider.errors import Diagnostic, ProviderError
from pyengine.refresh.accounts import WRONG_ACCOUNT
from pyengine.refresh.planned import current_from_plan
from pyengine.refresh.providers import Providers, ReadyProvider, RequiredProvider, Session
from pyengine.refresh.reading import CurrentObject, StoredObject, has_relative_path, read_object
from pyengine.refresh.result import (
    Crash,
    Message,
    Options,
    PlannedRead,
    Progress,
    ProviderBlock,
    Result,
    Root,
)

_PAGE: Final = 100
# The failures that an empty provider configuration can explain.
_CAUSED_BY_GUESS: Final = ("provider_failed", "provider_unconfigured", WRONG_ACCOUNT)

_UNCONFIRMED: Final = "the provider may have read another region, so the deletion is unconfirmed"
_RESTORED: Final = (
    "an earlier refresh removed this object, but it exists, so it returns to the state; if the"
    " configuration no longer has it, Terraform plans to destroy it"
)


class _FailedError(Exception):
    """Stops a refresh at the first failure, with -fail-fast."""


async def stored_objects(
    session: Session, state: str, row_ids: Sequence[int]
) -> AsyncIterator[StoredObject]:
    """Yield some objects of kl.required_providers."""
    for start in range(0, len(row_ids), _PAGE):
        page = row_ids[start : start + _PAGE]
        for stored in await session.call(
            list[StoredObject], "refresh_page", state=state, objects=page
        ):
            yield stored


class Reader:
    """The reads of one refresh. Failures, warnings and counts go into its `Result`.

    A "lost" object is one that an earlier refresh has removed. It is read only in case it is back
    (sql/functions/drift/lost_objects.sql), so it neither counts nor fails the refresh.
    """

    def __init__(
        self,
        session: Session,
        providers: Providers,
        options: Options,
        result: Result,
        progress: Progress,
        root: Root | None,
    ) -> None:
        self._root = root
        self._session = session
        self._providers = providers
        self._options = options
        self._result = result
        self._progress = progress
        self._lost: set[int] = set()
        # The errors of the objects that the newest version of their provider reads again.
        self._first_errors: dict[int, KilolockError] = {}
        self.required: list[RequiredProvider] = []
        self.total = 0
        self.pending: set[str] = set()  # objects being read, and providers that are starting
        self.progressed_at = time.monotonic()
        # The rest are arguments of kl.commit_refresh.
        self.changed: list[Raw] = []
        self.gone: list[int] = []
        self.unconfirmed: list[int] = []
        self.skipped: list[int] = []
        self.upgraded: list[int] = []
        self.unsteady: list[int] = []
        self.configured: set[str] = set()  # the providers whose arguments are not a guess
        self.without_server: set[str] = set()  # those whose server the environment chooses
        self.unread: set[int] = set()  # objects that failed, or were not reached yet
        self.returned: dict[int, Message] = {}  # each with the warning for its restoration

    async def read_all(self) -> None:
        """Read the objects of all providers, with at most `concurrency` providers at a time."""
        required = await self._session.call(
            list[RequiredProvider], "required_providers", state=self._result.state,
            version=f"v{self._result.from_version_no}", slice=self._options.slice,
        )  # fmt: skip
        if self._options.upgrade:  # the user wants the lock file's version, or the newest
            required = [replace(provider, version=None) for provider in required]
        self.required = [provider for provider in required if provider.objects]
        external = [provider for provider in required if not provider.is_builtin]
        self.total = sum(len(provider.objects) for provider in external)
        self._result.resources_skipped = sum(len(p.objects) for p in required) - self.total
        self.unread = {number for provider in external for number in provider.objects}
        self._lost = {number for provider in external for number in provider.lost}
        self._progress(0, self.total)
        slots = asyncio.Semaphore(self._options.concurrency)

        async def run(provider: RequiredProvider) -> None:
            async with slots:
                await self._read_provider(provider)

        try:
            async with asyncio.timeout(self._options.timeout), asyncio.TaskGroup() as tasks:
                for provider in external:
                    tasks.create_task(run(provider))
        except* _FailedError:
            pass

    async def _read_provider(self, required: RequiredProvider) -> None:
        block = self._root.blocks.get(required.provider) if self._root else None
        if block and block.reads is not None:
            await self._take_from_plan(required, block, block.reads)
            return
        await self._run_provider(required)

        # A plain `terraform apply` records no version, so the known one may be too old.
        objects, lost = (
            [number for number in numbers if number in self._first_errors]
            for numbers in (required.objects, required.lost)
        )
        if objects or lost:
            await self._run_provider(replace(required, objects=objects, lost=lost, version=None))

    async def _run_provider(self, required: RequiredProvider) -> None:
        self.pending.add(required.provider)
        try:
            async with self._providers.ready(required) as provider:
                self.pending.discard(required.provider)
                self._note_provider(required, provider.found, provider.notices)
                if not provider.guess:
                    self.configured.add(required.provider)
                if provider.lacks_server:
                    self.without_server.add(required.provider)
                for warning in provider.warnings:
                    self._warn(required, None, warning)
                await self._read_objects(required, provider, required.objects)
                # Last, so that a lost object which crashes the provider fails no other read.
                await self._read_objects(required, provider, required.lost)
        except (ProviderError, CodecError) as exc:  # the provider is unusable: all its objects fail
            self.pending.discard(required.provider)
            async for stored in self._stored(required.objects + required.lost):
                self._fail(required, stored, exc)

    async def _read_objects(
        self, required: RequiredProvider, provider: ReadyProvider, row_ids: Sequence[int]
    ) -> None:
        slots = asyncio.Semaphore(self._options.parallelism)
        crash: list[ProviderError] = []

        async def read(stored: StoredObject) -> None:
            self.pending.add(str(stored))
            try:
                if crash:
                    raise crash[0]
                await self._read_object(required, provider, stored)
            except (ProviderError, CodecError) as exc:
                if provider.guess and exc.code in _CAUSED_BY_GUESS:
                    exc.message += f" ({provider.guess})"
                self._fail(required, stored, exc)
                if exc.code == "provider_crashed":
                    crash.append(ProviderError(exc.code, "not read, since the provider crashed"))
            finally:
                self.pending.discard(str(stored))
                slots.release()

        async with asyncio.TaskGroup() as tasks:
            async for stored in self._stored(row_ids):
                await slots.acquire()
                tasks.create_task(read(stored))

    async def _read_object(
        self, required: RequiredProvider, provider: ReadyProvider, stored: StoredObject
    ) -> None:
        name = msgspec.json.decode(stored.resource["type"], type=str)
        if name not in provider.types:
            raise ProviderError(
                "provider_unsupported",
                f"{provider.found.address} {provider.found.version} has no resource type {name}",
            )
        current = await read_object(
            provider.client, provider.types[name], stored,
            may_upgrade=self._options.upgrade, keep_identity=bool(provider.guess),
        )  # fmt: skip
        if stored.id not in self._lost:
            for warning in current.warnings:
                self._warn(required, stored, warning)
            if current.is_gone:
                self._note_gone(required, provider, stored)
        self._note_read(required, stored, current)

    async def _take_from_plan(
        self, required: RequiredProvider, block: ProviderBlock, reads: Mapping[int, PlannedRead]
    ) -> None:
        """Use what Terraform has read, shortly before this refresh began."""
        row_ids = required.objects + required.lost
        try:
            found, notices = await self._providers.describe(required, block)
        except ProviderError as exc:
            async for stored in self._stored(row_ids):
                self._fail(required, stored, exc)
            return
        self._note_provider(required, found, notices)
        self.configured.add(required.provider)

        async for stored in self._stored(row_ids):
            if stored.id in reads:
                current = current_from_plan(stored, reads[stored.id])
                if current.is_gone and stored.id not in self._lost:
                    self.gone.append(stored.id)
                self._note_read(required, stored, current)
            elif stored.id in self._lost:
                self._fail(required, stored, ProviderError("provider_failed", "not read"))
            else:
                reason = "another client wrote the object while Terraform was reading it"
                self._skip(required, stored, reason, "written_meanwhile")
                self._note_read(required, stored, CurrentObject(()))

    def _note_provider(
        self, required: RequiredProvider, found: FoundProvider, notices: Mapping[str, str]
    ) -> None:
        self._result.providers[str(found.address)] = found.version
        for code, notice in notices.items():
            self._warn(required, None, Diagnostic("warning", notice), code)

    def _note_read(
        self, required: RequiredProvider, stored: StoredObject, current: CurrentObject
    ) -> None:
        if current.is_upgraded:
            self.upgraded.append(stored.id)
        if current.is_unsteady:
            self.unsteady.append(stored.id)
        # An unsteady object returns with the values that it had.
        if current.resource is not None and not (current.is_unsteady and stored.id in self._lost):
            self.changed.append(current.resource)
        if stored.id in self._lost and not current.is_gone:
            self.returned[stored.id] = Message(
                required.provider, str(stored), "restored", _RESTORED
            )
        self.unread.discard(stored.id)
        self._count(stored)

    def _note_gone(
        self, required: RequiredProvider, provider: ReadyProvider, stored: StoredObject
    ) -> None:
        is_relative = provider.is_local and has_relative_path(stored)
        is_elsewhere = is_relative and self._root is None
        if is_relative and self._options.skip_relative_paths:
            reason = "the file has a relative path; run kl refresh in the root module"
            self._skip(required, stored, reason, "relative_path")
            return
        self.gone.append(stored.id)
        if is_elsewhere or provider.guess:
            self.unconfirmed.append(stored.id)
        if provider.guess:
            notice = Diagnostic("warning", f"{_UNCONFIRMED} ({provider.guess})")
            self._warn(required, stored, notice, "provider_unconfigured")

    def _skip(self, required: RequiredProvider, stored: StoredObject, why: str, code: str) -> None:
        self.skipped.append(stored.id)
        self._result.resources_skipped += 1
        self._warn(required, stored, Diagnostic("warning", f"skipped: {why}"), code)

    def _stored(self, row_ids: Sequence[int]) -> AsyncIterator[StoredObject]:
        return stored_objects(self._session, self._result.state, row_ids)

    def _fail(self, required: RequiredProvider, stored: StoredObject, error: KilolockError) -> None:
        may_need_newer = isinstance(error, CodecError) or error.code == "provider_unsupported"
        if required.version and may_need_newer:
            self._first_errors[stored.id] = error
            return
        # If both versions fail, the error of the known version is more likely to help.
        if error.code != WRONG_ACCOUNT:
            error = self._first_errors.get(stored.id, error)
        if stored.id in self._lost:
            if error.code != WRONG_ACCOUNT:  # that is a namesake, which stays out of the state
                notice = f"could not check whether this deleted object exists again: {error.code}"
                self._warn(required, stored, Diagnostic("warning", notice), "deletion_unchecked")
            return

        result, name, output = self._result, required.provider, error.details.get("output", "")
        diagnostics = error.diagnostics if isinstance(error, ProviderError) else ()
        result.failures.append(Message(name, str(stored), error.code, error.message, diagnostics))
        if output:
            result.outputs.setdefault(name, output)
        if error.code == "provider_crashed" and all(c.provider != name for c in result.crashes):
            result.crashes.append(Crash(name, str(stored), error.details.get("exit_code"), output))
        self._count(stored)
        if self._options.fail_fast:
            raise _FailedError

    def _warn(
        self,
        required: RequiredProvider,
        stored: StoredObject | None,
        warning: Diagnostic,
        code: str = "warning",
    ) -> None:
        address = None if stored is None else str(stored)
        self._result.warnings.append(
            Message(required.provider, address, code, str(warning), (warning,))
        )

    def _count(self, stored: StoredObject) -> None:
        self.progressed_at = time.monotonic()
        if stored.id not in self._lost:
            self._result.resources_checked += 1
            self._progress(self._result.resources_checked, self.total)
