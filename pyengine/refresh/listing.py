"""List what exists in the accounts of a state's providers, for `kl refresh -unmanaged`.

The database chooses the lists, and subtracts the managed objects: see
sql/functions/unmanaged/unmanaged.sql. No error here fails the refresh. It becomes a line for the
log, and the database remembers which lists have not succeeded.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Final

from msgspec import Struct

from pyengine.codec import CodecError
from pyengine.errors import KilolockError
from pyengine.provider.errors import ProviderError
from pyengine.refresh.aws import GLOBAL, OVERRIDES, TAGGED_AT_ONCE, Aws, Claim, FoundObject, is_aws
from pyengine.refresh.providers import Providers, RequiredProvider, Session
from pyengine.refresh.result import Listing, Options, Result

_CALL_SECONDS: Final = 600
# More lists at a time would be throttled sooner.
_PARALLELISM: Final = 4
# The objects after which a call of kl.record_listing takes no further list. Its body is limited.
_BATCH_OBJECTS: Final = 5000


class _List(Struct, omit_defaults=True):
    """An element of kl.record_listing's lists. Without objects, it has failed."""

    region: str
    type: str
    objects: list[FoundObject] | None = None
    problem: str | None = None


async def list_unmanaged(
    session: Session,
    providers: Providers,
    refreshed: Result,
    required: Sequence[RequiredProvider],
    options: Options,
    deadline: float | None,
) -> list[Listing]:
    """List with each AWS provider configuration of a state, until the event loop's `deadline`."""
    listings = []
    for provider in required:
        if not is_aws(provider.provider):
            continue
        lister = _Lister(session, refreshed, provider, options)
        try:
            await lister.run(providers, deadline)
        except KilolockError as exc:
            lister.listing.is_refused = exc.code == "forbidden"
            lister.listing.errors.append(exc.message)
        listings.append(lister.listing)
    return listings


class _Lister:
    """The lists of one provider configuration."""

    def __init__(
        self, session: Session, refreshed: Result, required: RequiredProvider, options: Options
    ) -> None:
        self.listing = Listing(required.provider)
        self._required, self._options = required, options
        self._call = partial(session.call, state=refreshed.state, run_id=options.listing_id)
        # With another account's credentials, a refresh fails, or finds objects deleted.
        has_deletions = any(change.kind == "deleted" for change in refreshed.changes)
        self._is_confirmed = refreshed.status == "succeeded" and not has_deletions
        self._slots = asyncio.Semaphore(min(_PARALLELISM, options.parallelism))
        # The claimed lists, by region and type. Each counts as failed until it has its result.
        self._lists: dict[tuple[str, str], _List] = {}

    async def run(self, providers: Providers, deadline: float | None) -> None:
        """Run the lists that this command has not claimed yet, and store their results."""
        provider = self._required.provider
        if not await self._call(bool, "needs_listing", provider=provider):
            return
        starting = providers.ready(self._required, overrides=OVERRIDES)
        try:
            async with asyncio.timeout_at(deadline), starting as ready:
                self.listing.version = ready.found.version
                await self._list_account(await Aws.open(ready.client))
        except TimeoutError:
            self.listing.errors.append("the listing timed out; increase -timeout")
        except KilolockError as exc:
            self.listing.errors.append(exc.message)
        if self.listing.errors and not self._lists:
            await self._call(object, "record_failed_listing", provider=provider)
        for batch in _batches(self._lists.values()):
            await self._call(object, "record_listing", account=self.listing.account, lists=batch)

    async def _list_account(self, cloud: Aws) -> None:
        self.listing.account, self.listing.can_list = cloud.account, bool(cloud.types)
        claims = await self._call(
            list[Claim],
            "begin_listing",
            provider=self._required.provider,
            account=cloud.account,
            region=cloud.region,
            types=cloud.types,
            regions=self._options.listing_regions,
            is_confirmed=self._is_confirmed,
        )
        for claim in claims:
            self._lists[claim.region, claim.type] = _List(claim.region, claim.type)
        async with asyncio.TaskGroup() as tasks:
            for region in sorted({claim.region for claim in claims}):
                of_region = [claim for claim in claims if claim.region == region]
                tasks.create_task(self._list_region(cloud, region, of_region))

    async def _list_region(self, cloud: Aws, region: str, claims: Sequence[Claim]) -> None:
        # Without its tags, what controllers create would look hand-made. So the lists fail, too.
        with suppress(_FailedError):
            if region != GLOBAL:
                async with self._turn(f"the tags of {region}"):
                    await cloud.require_tags(region)
            results = await asyncio.gather(*(self._list_type(cloud, claim) for claim in claims))
            if region != GLOBAL:
                await self._add_tags(cloud, region, zip(claims, results, strict=True))
            for result in results:
                self._lists[region, result.type] = result

    async def _add_tags(
        self, cloud: Aws, region: str, lists: Iterable[tuple[Claim, _List]]
    ) -> None:
        objects = [(claim, item) for claim, result in lists for item in result.objects or ()]
        for start in range(0, len(objects), TAGGED_AT_ONCE):
            async with self._turn(f"the tags of {region}"):
                await cloud.add_tags(region, objects[start : start + TAGGED_AT_ONCE])

    async def _list_type(self, cloud: Aws, claim: Claim) -> _List:
        try:
            async with self._turn(f"{claim.type} in {claim.region}"):
                found = await cloud.list_objects(claim)
        except _FailedError:
            return _List(claim.region, claim.type)
        return _List(claim.region, claim.type, found, "cut" if found is None else None)

    @asynccontextmanager
    async def _turn(self, subject: str) -> AsyncIterator[None]:
        """Make one call to the provider. If it fails, note why, and raise _FailedError."""
        try:
            async with self._slots, asyncio.timeout(_CALL_SECONDS):
                yield
        except (ProviderError, CodecError, TimeoutError) as exc:
            reason = str(exc) or f"no response in {_CALL_SECONDS} s"
            self.listing.errors.append(f"{subject}: {reason}")
            raise _FailedError from exc


class _FailedError(Exception):
    """A call has failed, and the listing has its reason."""


def _batches(lists: Iterable[_List]) -> Iterator[list[_List]]:
    batch: list[_List] = []
    for result in lists:
        batch.append(result)
        if sum(len(each.objects or ()) for each in batch) >= _BATCH_OBJECTS:
            yield batch
            batch = []
    if batch:
        yield batch
