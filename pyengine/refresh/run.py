"""Refresh a state: read every object, then write the changes as one version."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar
from uuid import UUID

import msgspec
from msgspec import Raw, Struct

from pyengine._features import Feature, if_supported
from pyengine.codec import CodecError
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.provider.errors import Diagnostic, ProviderError
from pyengine.refresh._accounts import WRONG_ACCOUNT, has_wrong_account
from pyengine.refresh._listing import list_unmanaged
from pyengine.refresh.providers import Providers, ReadyProvider, RequiredProvider, Session
from pyengine.refresh.reading import StoredObject, has_relative_path, read_object
from pyengine.refresh.result import Change, Crash, Message, Options, Progress, Result, Root, Status
from pyengine.wording import age, count, listed

T = TypeVar("T")
SourceCheck = Callable[[Session, Result], Awaitable[str | None]]

_PAGE: Final = 100
_RENEW_SECONDS: Final = 3
_STALL_SECONDS: Final = 60
# The failures that an empty provider configuration can explain.
_CAUSED_BY_GUESS: Final = ("provider_failed", "provider_unconfigured", WRONG_ACCOUNT)
_LOCKED: Final = ("terraform_locked", "reservation_conflict")


class _Begun(Struct):
    run_id: UUID
    version_no: int
    serial: int


class _Written(Struct):
    version_no: int | None
    serial: int | None
    changes: list[Change]
    superseded: int


class _FailedError(Exception):
    """Stops a refresh at the first failure, with -fail-fast."""


async def refresh(
    session: Session,
    state: str,
    options: Options,
    search: SearchPath,
    environ: Mapping[str, str],
    progress: Progress,
    root: Root | None = None,
    *,
    on_stall: Callable[[str], None] = lambda _message: None,
    check_source: SourceCheck | None = None,
) -> Result:
    """Refresh the current version of a state.

    `root` is the state's root module, if the refresh has one. `on_stall` is called with a message
    for each minute without progress. `check_source` is called after the last read. If it returns a
    reason, the refresh is superseded, and stores nothing.

    Failed objects are in the result. Errors of the whole refresh and cancellations are raised, and
    the database keeps the reason.
    """
    deadline = options.timeout and asyncio.get_running_loop().time() + options.timeout
    directory = str(root.directory if root else Path.cwd())
    begun = await _begin(session, state, directory, options)
    result = Result(
        state, begun.run_id, begun.version_no, begun.serial, options.dry_run, slice=options.slice
    )
    providers = Providers(session, search, environ, state, root)
    work = _Refresh(session, providers, options, result, progress, root)
    renewal = asyncio.create_task(_renew(session, result))
    watch = asyncio.create_task(work.report_stalls(on_stall))
    try:
        await work.run(check_source)
    finally:
        renewal.cancel()
        watch.cancel()
    if options.listing_id and result.status != "cancelled" and not options.dry_run:
        # After the commit, so that it cannot delay or fail the refresh.
        result.listings = await list_unmanaged(
            session, providers, result, work.required, options, deadline
        )
    return result


async def _begin(session: Session, state: str, directory: str, options: Options) -> _Begun:
    arguments = {"state": state, "folder": directory, "slice": options.slice}
    if options.dry_run:
        with if_supported(Feature.DRY_REFRESH):
            return await session.call(_Begun, "begin_refresh", **arguments, dry_run=True)
    return await session.call(_Begun, "begin_refresh", **arguments)


async def _renew(session: Session, result: Result) -> None:
    """Renew the run, so that the database does not consider its client dead."""
    while True:
        await asyncio.sleep(_RENEW_SECONDS)
        with suppress(KilolockError):
            await session.call(
                object, "renew_refresh", state=result.state, run_id=result.refresh_run_id
            )


class _Refresh:
    def __init__(
        self,
        session: Session,
        providers: Providers,
        options: Options,
        result: Result,
        progress: Progress,
        root: Root | None,
    ) -> None:
        self.required: list[RequiredProvider] = []
        self._root = root
        self._session = session
        self._providers = providers
        self._options = options
        self._result = result
        self._progress = progress
        self._total = 0
        self._pending: set[str] = set()  # objects being read, and providers that are starting
        self._progressed_at = time.monotonic()
        self._changed: list[Raw] = []
        self._gone: list[int] = []
        self._unconfirmed: list[int] = []
        self._skipped: list[int] = []
        self._upgraded: list[int] = []
        self._unread: set[int] = set()  # objects that failed, or were not reached yet

    async def run(self, check_source: SourceCheck | None) -> None:
        """Read all objects and write the version. If that fails, the database keeps the reason."""
        try:
            await self.read_all()
            if check_source and (reason := await check_source(self._session, self._result)):
                await self.give_up("superseded", reason)
            elif has_wrong_account(self._result):
                await self.give_up("failed", self._summarize_failures())
            else:
                await self.commit()
        except TimeoutError:
            timeout = self._options.timeout
            await self.give_up("cancelled", f"timed out after {timeout} s; increase -timeout")
        except asyncio.CancelledError:
            await _run_shielded(self.give_up("cancelled", "interrupted"))
            raise
        except BaseException as exc:
            error = exc
            while isinstance(error, BaseExceptionGroup):
                error = error.exceptions[0]
            await self.give_up("failed", str(error) or type(error).__name__)
            raise error from exc

    async def report_stalls(self, on_stall: Callable[[str], None]) -> None:
        """Name the pending objects while none finishes: a provider may retry for a long time."""
        while True:
            since = self._progressed_at
            await asyncio.sleep(since + _STALL_SECONDS - time.monotonic())
            while since == self._progressed_at:
                if self._pending:
                    on_stall(
                        f"{self._result.state}: no progress for"
                        f" {age(round(time.monotonic() - since))}; waiting for"
                        f" {listed(sorted(self._pending), 10)}."
                        " Ctrl-C or -timeout stops the refresh"
                    )
                await asyncio.sleep(_STALL_SECONDS)

    async def read_all(self) -> None:
        """Read the objects of all providers, with at most `concurrency` providers at a time."""
        self.required = required = await self._session.call(
            list[RequiredProvider], "required_providers", state=self._result.state,
            version=f"v{self._result.from_version_no}", slice=self._options.slice,
        )  # fmt: skip
        external = [provider for provider in required if not provider.is_builtin]
        self._total = sum(len(provider.objects) for provider in external)
        self._result.resources_skipped = sum(len(p.objects) for p in required) - self._total
        self._unread = {number for provider in external for number in provider.objects}
        self._progress(0, self._total)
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
        self._pending.add(required.provider)
        try:
            async with self._providers.ready(required) as provider:
                self._pending.discard(required.provider)
                self._result.providers[str(provider.found.address)] = provider.found.version
                for code, notice in provider.notices.items():
                    self._warn(required, None, Diagnostic("warning", notice), code)
                for warning in provider.warnings:
                    self._warn(required, None, warning)
                await self._read_objects(required, provider)
        except (ProviderError, CodecError) as exc:  # the provider is unusable: all its objects fail
            self._pending.discard(required.provider)
            async for stored in self._stored(required):
                self._fail(required, stored, exc)

    async def _read_objects(self, required: RequiredProvider, provider: ReadyProvider) -> None:
        slots = asyncio.Semaphore(self._options.parallelism)
        crash: list[ProviderError] = []

        async def read(stored: StoredObject) -> None:
            self._pending.add(str(stored))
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
                self._pending.discard(str(stored))
                slots.release()

        async with asyncio.TaskGroup() as tasks:
            async for stored in self._stored(required):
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
        for warning in current.warnings:
            self._warn(required, stored, warning)
        if current.is_gone:
            self._note_gone(required, provider, stored)
        if current.is_upgraded:
            self._upgraded.append(stored.id)
        if current.resource is not None:
            self._changed.append(current.resource)
        self._unread.discard(stored.id)
        self._count()

    def _note_gone(
        self, required: RequiredProvider, provider: ReadyProvider, stored: StoredObject
    ) -> None:
        is_relative = provider.is_local and has_relative_path(stored)
        is_elsewhere = is_relative and self._root is None
        if is_relative and self._options.skip_relative_paths:
            self._skipped.append(stored.id)
            self._result.resources_skipped += 1
            notice = "skipped: the file has a relative path; run kl refresh in the root module"
            self._warn(required, stored, Diagnostic("warning", notice), "relative_path")
            return
        self._gone.append(stored.id)
        if is_elsewhere or provider.guess:
            self._unconfirmed.append(stored.id)

    async def _stored(self, required: RequiredProvider) -> AsyncIterator[StoredObject]:
        for start in range(0, len(required.objects), _PAGE):
            page = await self._session.call(
                list[StoredObject], "refresh_page", state=self._result.state,
                objects=required.objects[start : start + _PAGE],
            )  # fmt: skip
            for stored in page:
                yield stored

    def _fail(self, required: RequiredProvider, stored: StoredObject, error: KilolockError) -> None:
        result, name, output = self._result, required.provider, error.details.get("output", "")
        diagnostics = error.diagnostics if isinstance(error, ProviderError) else ()
        result.failures.append(Message(name, str(stored), error.code, error.message, diagnostics))
        if output:
            result.outputs.setdefault(name, output)
        if error.code == "provider_crashed" and all(c.provider != name for c in result.crashes):
            result.crashes.append(Crash(name, str(stored), error.details.get("exit_code"), output))
        self._count()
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

    def _count(self) -> None:
        self._result.resources_checked += 1
        self._progressed_at = time.monotonic()
        self._progress(self._result.resources_checked, self._total)

    async def commit(self) -> None:
        """Store the drift, and the version if nothing failed. Retry while an object is locked."""
        result, until = self._result, time.monotonic() + self._options.lock_timeout
        if result.failures:
            result.status, result.error_summary = "failed", self._summarize_failures()
        while True:
            try:
                written = await _run_shielded(self._write())
                break
            except KilolockError as exc:
                if exc.code not in _LOCKED or time.monotonic() >= until:
                    raise
            await asyncio.sleep(0.5)
        result.to_version_no, result.to_serial = written.version_no, written.serial
        result.changes = written.changes
        result.resources_superseded = written.superseded

    def _summarize_failures(self) -> str:
        """Return a line for analysts. It omits the messages, which may contain secrets."""
        failures = self._result.failures
        # Reports name the first failure, and the wrong account is the likely cause of the others.
        failures.sort(key=lambda failure: failure.code != WRONG_ACCOUNT)
        return (
            f"{len(failures):,} of {count(self._total, 'object')} failed;"
            f" the first: {failures[0].address}: {failures[0].code}"
        ).replace("\0", "\\0")

    async def _write(self) -> _Written:
        result = self._result
        [written] = await self._session.call(
            list[_Written],
            "commit_refresh",
            state=result.state,
            run_id=result.refresh_run_id,
            resources=self._changed,
            gone=self._gone,
            upgraded=self._upgraded,
            checked=result.resources_checked,
            failed=len(result.failures),
            error=result.error_summary,
            dry_run=result.dry_run,
            accept_deletions=self._options.accept_deletions,
            providers=result.providers,
            doubtful=self._unconfirmed,
            skipped=self._skipped,
            ignore_changes=self._root.ignore_changes if self._root else None,
            blocks=self._root.arguments if self._root else None,
            plan=self._root.plan if self._root else None,
            unread=sorted(self._unread) if result.failures else None,
        )
        return written

    async def give_up(self, status: Status, summary: str) -> None:
        """End the run without a version."""
        result = self._result
        result.status, result.error_summary = status, summary.replace("\0", "\\0")
        with suppress(KilolockError):  # the caller reports the original error
            await self._session.call(
                object,
                "finish_refresh",
                state=result.state,
                run_id=result.refresh_run_id,
                status=status,
                checked=result.resources_checked,
                failed=len(result.failures),
                error=result.error_summary,
            )


async def _run_shielded(work: Coroutine[Any, Any, T]) -> T:
    """Finish `work` even if the caller is cancelled. The cancellation is raised if `work` fails."""
    task = asyncio.create_task(work)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait([task])
        if task.cancelled() or task.exception() is not None:
            raise
        return task.result()
