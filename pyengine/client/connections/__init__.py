"""Call the SQL functions of Kilolock's schema `kl`, directly or through a server.

Start with opening.py, through which a command makes all its calls. It chooses one of two
clients, whose results are the same JSON: sql_client.py for a database, or http_client.py.
Both refuse an earlier release, by the rule in known_servers.py.

The way to a server also has http_transport.py, retries.py and token_advice.py. identity.py obtains
the proof of identity for a sign-in, and webhook.py posts to a chat service. A process that will
fork leaves the network to delegate.py and delegated_transport.py.
"""

from collections.abc import AsyncGenerator, Callable, Coroutine
from decimal import Decimal
from typing import Any, Final, Protocol, TypeVar

import msgspec

from pyengine.errors import KilolockError

T = TypeVar("T")

_DECODER: Final = msgspec.json.Decoder(float_hook=Decimal)


class ServerClient(Protocol):
    """The operations that work both through a server and directly on a database."""

    # The size limit of `write_state`, once the response to a call has named one.
    max_document_bytes: int | None

    async def call(self, function: str, arguments: dict[str, Any]) -> bytes:
        """Call a function of `kl` with named arguments, and return its result as JSON."""
        ...

    async def engine(self, route: str, body: dict[str, Any]) -> bytes:
        """Send a repeatable request of the state engine protocol, and return its JSON response.

        `route` is below /v1/state-engine. `{apply_id}` in it stands for that field of `body`.
        """
        ...

    async def write_state(self, state: str, document: bytes, options: dict[str, str]) -> bytes:
        """Store a state document, and return the outcome as JSON.

        The keys of `options` are `source`, `force`, `slice` and, for an import, `migrated_from`.
        """
        ...

    def read_state(self, state: str, options: dict[str, str]) -> AsyncGenerator[bytes, None]:
        """Yield a state document in pieces. The keys of `options` are `version` and `slice`."""
        ...


# Calls one function of `kl` with named arguments, and returns its result.
Call = Callable[..., Any]
# A coroutine function that makes several calls, or moves a state document.
Work = Callable[[ServerClient], Coroutine[Any, Any, T]]


def decode(result: bytes) -> Any:  # noqa: ANN401 - any JSON
    """Decode JSON. Numbers keep every digit."""
    return _DECODER.decode(result)


def require_storable_size(client: ServerClient, size: int) -> None:
    """Refuse a state of this many bytes if the server would. Any call fetches the limit."""
    limit = client.max_document_bytes
    if limit is not None and size > limit:
        raise KilolockError(
            "payload_too_large",
            f"the state is larger than the server's {limit} bytes (KL_MAX_BODY)",
        )
