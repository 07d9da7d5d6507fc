"""Write documents into a database without a server."""

import asyncio
from typing import Any

from pyengine import db, statefile
from pyengine.store import states
from pyengine.store.places import Places
from tests.support.servers.clusters import Database
from tests.support.states.documents import Json, encoded


def put(
    database: Database,
    name: str,
    *documents: Json | bytes,
    login: str = "kl_server",
    checks_forms: bool = True,
    **options: Any,  # noqa: ANN401 - passed on
) -> None:
    """Write documents as versions of a state, one after the other. Options: as for write_state.

    Without `checks_forms`, it stores fields of the wrong form, as earlier releases did.
    """
    options = {"source": "import"} | options

    async def write() -> None:
        async with database.warm_session(login) as session:
            for document in documents:
                body = document if isinstance(document, bytes) else encoded(document)
                split = statefile.split(body, checks_forms=checks_forms)
                await states.write_state(Places(session), db.Caller(), name, split, **options)

    asyncio.run(write())
