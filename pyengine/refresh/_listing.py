"""List what exists in the accounts of a state's providers, for `kl refresh -unmanaged`.

The database chooses the lists, and subtracts the managed objects: see
sql/functions/unmanaged/unmanaged.sql. No error here fails the refresh. It becomes a line for the
log, and the database remembers which lists have not succeeded.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final

from msgspec import Struct

from pyengine.codec import CodecError
from pyengine.errors import KilolockError
from pyengine.provider.errors import ProviderError
from pyengine.refresh._aws import GLOBAL, MOST_OBJECTS, Aws, FoundObject, TaggedObject, is_aws
from pyengine.refresh.providers import Providers, RequiredProvider, Session
from pyengine.refresh.result import Listing, Options

_CALL_SECONDS: Final = 600
# More lists at a time would be throttled sooner.
_PARALLELISM: Final = 4


class _Claim(Struct, frozen=True):
    """A row of kl.begin_listing."""

    region: str
    type: str
    field: str
    config: dict[str, Any]


class _List(Struct, omit_defaults=True):
    """An element of kl.record_listing's lists. Without objects, it has failed."""

    region: str
    type: str
    objects: list[FoundObject] | None = None
    problem: str | None = None


async def list_unmanaged(
    session: Session,
    providers: Providers,
    state: str,
    required: Sequence[RequiredProvider],
    options: Options,
    deadline: float | None,
) -> list[Listing]:
    """List with each AWS provider configuration of a state, until the event loop's `deadline`."""
    listings = []
    for provider in required:
        if not is_aws(provider.provider):
            continue
        lister = _Lister(session, state, provider, options)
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
        self, session: Session, state: str, required: RequiredProvider, options: Options
    ) -> None:
        self.listing = Listing(required.provider)
        self._required, self._options = required, options
        self._call = partial(
            session.call, state=state, provider=required.provider, run_id=options.listing_id
        )
        self._slots = asyncio.Semaphore(min(_PARALLELISM, options.parallelism))
        self._lists: dict[tuple[str, str], _List] = {}
        self._tags: list[TaggedObject] = []

    async def run(self, providers: Providers, deadline: float | None) -> None:
        """Run the lists that this command has not claimed yet, and store their results."""
        if not await self._call(bool, "needs_listing"):
            return
        try:
            async with asyncio.timeout_at(deadline), providers.ready(self._required) as provider:
                self.listing.version = provider.found.version
                await self._list_account(await Aws.open(provider.client))
        except TimeoutError:
            self.listing.errors.append("the listing timed out; increase -timeout")
        if self._lists:
            await self._call(
                object,
                "record_listing",
                account=self.listing.account,
                lists=list(self._lists.values()),
                tags=self._tags,
            )

    async def _list_account(self, cloud: Aws) -> None:
        self.listing.account = await cloud.read_account()
        self.listing.can_list = bool(cloud.types)
        if not cloud.types:
            return
        claims = await self._call(
            list[_Claim],
            "begin_listing",
            account=self.listing.account,
            types=cloud.types,
            regions=self._options.listing_regions,
        )
        for claim in claims:
            self._lists[claim.region, claim.type] = _List(claim.region, claim.type)
        async with asyncio.TaskGroup() as tasks:
            for region in sorted({claim.region for claim in claims}):
                of_region = [claim for claim in claims if claim.region == region]
                tasks.create_task(self._list_region(cloud, region, of_region))

    async def _list_region(self, cloud: Aws, region: str, claims: Sequence[_Claim]) -> None:
        # Without its tags, what controllers create would look hand-made. So no list runs then.
        with suppress(_FailedError):
            if region != GLOBAL:
                async with self._turn(f"the tags of {region}"):
                    tags = await cloud.read_tags(region)
                self._tags += tags
            await asyncio.gather(*(self._list_type(cloud, claim) for claim in claims))

    async def _list_type(self, cloud: Aws, claim: _Claim) -> None:
        with suppress(_FailedError):
            async with self._turn(f"{claim.type} in {claim.region}"):
                found = await cloud.list_objects(
                    claim.region, claim.type, claim.field, claim.config
                )
            result = self._lists[claim.region, claim.type]
            if len(found) < MOST_OBJECTS:
                result.objects = found
            else:
                result.problem = "cut"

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
