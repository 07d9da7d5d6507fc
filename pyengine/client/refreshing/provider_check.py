"""kl provider verify: start and configure the providers of a state as a refresh would."""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from pyengine.client.connections import ServerClient
from pyengine.errors import KilolockError
from pyengine.provider.discovery import SearchPath
from pyengine.refresh.providers import Providers, RequiredProvider, Session


class CheckedProvider(Struct):
    """A provider that a state needs. `problem` is None if it is ready."""

    provider: str
    objects: int
    # Whether a configuration is stored for the provider.
    is_configured: bool
    version: str | None = None
    problem: str | None = None
    # The version of Terraform's plugin protocol that the provider speaks.
    protocol: int | None = None


async def check_providers(
    client: ServerClient, state: str, search_path: Sequence[Path], concurrency: int
) -> list[CheckedProvider]:
    """Check each provider that a state needs, `concurrency` at a time."""
    session = Session(client)
    providers = Providers(session, SearchPath.from_environment(search_path), os.environ, state)
    slots = asyncio.Semaphore(concurrency)

    async def check(required: RequiredProvider) -> CheckedProvider:
        checked = CheckedProvider(required.provider, len(required.objects), required.is_configured)
        if required.is_builtin:
            checked.version = "builtin"
            return checked
        try:
            async with slots, providers.ready(required, validate=True) as ready:
                checked.version = ready.found.version
                checked.protocol = ready.client.protocol
                if unknown := set(required.types) - ready.types.keys():
                    checked.problem = f"unknown resource type {', '.join(sorted(unknown))}"
        except KilolockError as exc:
            checked.problem = exc.message
        return checked

    needed = await session.call(list[RequiredProvider], "required_providers", state=state)
    return await asyncio.gather(*(check(required) for required in needed if required.objects))
