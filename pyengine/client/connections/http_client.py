"""The HTTP client for a server. The client for a database is in sql_client.py.

A request passes four layers. A public method of `HttpClient` chooses the route and the body.
`_request` refuses a server of an earlier release (known_servers.py). `_send` retries while the
server is unavailable, by the rules in retries.py. `_follow` makes one attempt, and follows
redirects without sending the credentials to another host.

Failures are raised as `KilolockError`, whether the server, a proxy or the network caused them. A
URL may contain secrets, so messages show it without its user, password and query.
"""

import base64
import itertools
import ssl
from asyncio import sleep
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import aclosing, contextmanager, suppress
from dataclasses import replace
from typing import IO, Annotated, Any, Final
from urllib.parse import quote, urlsplit

import httpx
import msgspec

from pyengine.client.connections import retries
from pyengine.client.connections.http_transport import Transport
from pyengine.client.connections.known_servers import KnownServers, is_earlier
from pyengine.client.connections.token_advice import advice_for
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.network.http_options import CA_ADVICE, is_untrusted
from pyengine.network.retrying import retry_async
from pyengine.settings import Settings, split_state_url
from pyengine.settings.state_url import server_of, state_path

_BLOCK_BYTES: Final = 1 << 20
# Storing a very large state takes minutes.
_TIMEOUT: Final = httpx.Timeout(60.0, connect=10.0, read=600.0)
_MOST_REDIRECTS: Final = 10
_SIGN_IN_PATH: Final = "/v1/token"
# The query parameters that Kilolock defines. Any others in a state URL are sent with each request.
_OUR_PARAMETERS: Final = ("ID", "slice", "version", "source", "force", "output")


class _UnavailableError(Exception):
    """An attempt has failed with `error`, and may be repeated after `seconds`."""

    def __init__(self, error: Exception, seconds: int) -> None:
        self.error, self.seconds = error, seconds


class HttpClient:
    """A client that talks to a server."""

    def __init__(
        self,
        settings: Settings,
        known: KnownServers,
        reporter: Reporter,
        transport: httpx.AsyncBaseTransport | None = None,
        *,
        is_outside_ci: bool = False,
    ) -> None:
        self._settings = settings
        self._reporter = reporter
        # All clients of a command share it.
        self._known = known
        # The server's size limit for a request, once a response has named one.
        self.max_document_bytes: int | None = None
        self._route = _route(settings)
        server, self._params = self._route
        self._server = server_of(server)
        try:
            self._credentials = _credentials(settings)
            self._client = httpx.AsyncClient(
                base_url=server,
                headers=_actor_headers(settings, is_outside_ci=is_outside_ci),
                timeout=_TIMEOUT,
                transport=transport or Transport(settings),
            )
        except (httpx.InvalidURL, ValueError):  # its message may repeat a secret
            raise _invalid_request() from None

    def serves(self, settings: Settings) -> bool:
        """Return whether other settings differ from this client's only in their state or slice."""
        own = replace(self._settings, state_url=settings.state_url)
        return own == settings and _route(settings) == self._route

    async def aclose(self) -> None:
        """Close the connections."""
        await self._client.aclose()

    async def call(self, function: str, arguments: dict[str, Any]) -> bytes:
        """Call /v1/call/FUNCTION."""
        body = msgspec.json.encode(arguments)
        repeatable = retries.is_repeatable(function, arguments)
        return await self._post(f"/v1/call/{function}", body, {}, repeatable=repeatable)

    async def engine(self, route: str, body: dict[str, Any]) -> bytes:
        """Post a repeatable request to /v1/state-engine/ROUTE."""
        path = f"/v1/state-engine/{route.format_map(body)}"
        return await self._post(path, msgspec.json.encode(body), {})

    async def preview_query(self, sql: str) -> bytes:
        """Run a read-only SQL query, and return its first rows as JSON."""
        return await self._post("/v1/query", msgspec.json.encode({"sql": sql, "preview": True}), {})

    async def export_query(self, sql: str, file: IO[bytes]) -> None:
        """Run a read-only SQL query, and write its complete result to a file, as JSON."""
        body = msgspec.json.encode({"sql": sql})
        with _translating_errors(self._client):
            async with aclosing(await self._request("/v1/query", body, {})) as response:
                async for piece in response.aiter_bytes():
                    file.write(piece)

    async def exchange(self, proof: dict[str, str]) -> bytes:
        """Exchange a proof of identity for a short-lived token, and return the response's JSON."""
        return await self._post(_SIGN_IN_PATH, msgspec.json.encode(proof), {})

    async def check(self, request: bytes) -> bytes:
        """Run a policy check. The request and the result are JSON."""
        return await self._post("/v1/check", request, {})

    async def plan_values(self, plan: bytes) -> bytes:
        """Mask the values of a plan. The plan and the result are JSON."""
        return await self._post("/v1/plan-values", plan, {})

    async def write_state(self, state: str, document: bytes, options: dict[str, str]) -> bytes:
        """Post a document, as Terraform does. The server recognizes a repeated document."""
        # Repeating a forced write would overwrite any write made since the first attempt.
        repeatable = options.get("force") != "true"
        return await self._post(state_path(state), document, options, repeatable=repeatable)

    async def read_state(self, state: str, options: dict[str, str]) -> AsyncGenerator[bytes, None]:
        """Yield a document as it arrives."""
        with _translating_errors(self._client):
            async with aclosing(await self._request(state_path(state), None, options)) as response:
                async for piece in response.aiter_bytes():
                    yield piece

    async def _post(
        self, path: str, body: bytes, options: dict[str, str], *, repeatable: bool = True
    ) -> bytes:
        with _translating_errors(self._client):
            response = await self._request(path, body, options, repeatable=repeatable)
            if (limit := response.headers.get("Kilolock-Max-Body", "")).isdecimal():
                self.max_document_bytes = int(limit)
            async with aclosing(response):
                return await response.aread()

    async def _request(
        self, path: str, body: bytes | None, options: dict[str, str], *, repeatable: bool = True
    ) -> httpx.Response:
        """Do what `_send` does, if the server has the release of `kl` or a later one."""
        await self._known.require_release("server", self._route[0], self._read_release)
        return await self._send(path, body, options, repeatable=repeatable)

    async def _read_release(self) -> str | None:
        """Return the server's release, or None for an earlier one that does not name itself."""
        try:
            return await self._read_version("/v1/version")
        except KilolockError as exc:
            if exc.code not in ("invalid_request", "not_found"):  # kld does not know the route
                raise
        # The server is refused in any case. A proxy may give this path to another application.
        with suppress(KilolockError, httpx.HTTPError):
            release = await self._read_version("/versionz")
            if is_earlier(release):
                return release
        return None

    async def _read_version(self, path: str) -> str:
        async with aclosing(await self._send(path, None, {})) as response:
            try:
                return msgspec.json.decode(await response.aread(), type=_VersionBody).version
            except (msgspec.DecodeError, UnicodeDecodeError):
                raise _foreign_response(response) from None

    async def _send(
        self, path: str, body: bytes | None, options: dict[str, str], *, repeatable: bool = True
    ) -> httpx.Response:
        """Return a successful response, unread. Retry while the server is unavailable.

        A request without a body is a GET. One that is `repeatable` does no harm if it runs twice,
        so it is retried even if the failed attempt may have taken effect.
        """
        params = self._params | {name: value for name, value in options.items() if value}
        url = self._client.build_request("GET", path, params=params).url
        pauses = (min(2**attempt, 30) for attempt in itertools.count())
        try:
            return await retry_async(
                lambda: self._attempt(path, url, body, next(pauses), repeatable=repeatable),
                lambda error: isinstance(error, _UnavailableError),
                stop=lambda state: state.attempt_number > self._settings.retry_max,
                wait=lambda state: state.outcome.exception().seconds,
                sleep=self._pause,
            )
        except _UnavailableError as last:
            raise last.error from last.error.__cause__

    async def _pause(self, seconds: float) -> None:
        self._reporter.notice(f"the server is unavailable; retrying in {seconds:.0f} s")
        await sleep(seconds)

    async def _attempt(
        self, path: str, url: httpx.URL, body: bytes | None, seconds: int, *, repeatable: bool
    ) -> httpx.Response:
        """Send a request once. `seconds` is the pause after a failure that names none."""
        try:
            response = await self._follow(url, body)
        except (httpx.NetworkError, httpx.ConnectTimeout, httpx.RemoteProtocolError) as exc:
            was_never_sent = isinstance(exc, httpx.ConnectError | httpx.ConnectTimeout)
            # A wrong URL fails at once, but a server may restart.
            if self._server in self._known.reached and (repeatable or was_never_sent):
                raise _UnavailableError(exc, seconds) from None
            raise
        self._known.reached.add(self._server)
        if response.status_code == httpx.codes.OK and _is_json(response):
            return response
        async with aclosing(response):
            error = await _read_error(response)
        if error.code == "unauthenticated":
            raise self._with_advice(error, path)
        seconds = retries.retry_after(response, seconds)
        if retries.may_retry(response.status_code, error, seconds, repeatable=repeatable):
            raise _UnavailableError(error, seconds)
        raise error

    async def _follow(self, url: httpx.URL, body: bytes | None) -> httpx.Response:
        """Send a request, and follow 307 and 308. Other redirects turn a write into a read."""
        credentials = self._credentials
        for _ in range(_MOST_REDIRECTS):
            headers = httpx.Headers(credentials)
            if body is None:
                request = self._client.build_request("GET", url, headers=headers)
            else:
                headers["Content-Type"] = "application/json"
                headers["Content-Length"] = str(len(body))
                request = self._client.build_request(
                    "POST", url, headers=headers, content=_blocks(body)
                )

            response = await self._client.send(request, stream=True)
            if (
                response.status_code == httpx.codes.UNAUTHORIZED
                and credentials != self._credentials
            ):
                await response.aclose()
                raise _redirect_error(url, "which was not sent your token")
            if response.status_code not in (307, 308) or response.next_request is None:
                return response
            await response.aclose()

            target = response.next_request.url
            if target.scheme not in ("https", url.scheme):
                raise _redirect_error(target, "which does not use https")
            # With https, the certificate proves that another port belongs to the same host.
            is_unverified_port = target.port != url.port and target.scheme != "https"
            if target.host != url.host or is_unverified_port:
                credentials = httpx.Headers()
            url = target
        raise _redirect_error(url, "in a loop")

    def _with_advice(self, error: KilolockError, path: str) -> KilolockError:
        """Return the error for a request that the server did not authenticate."""
        if path == _SIGN_IN_PATH:
            return KilolockError("sign_in_failed", error.message)
        advice = advice_for(self._settings)
        if self._settings.token_withheld:
            server = self._client.base_url.copy_with(userinfo=b"")
            advice = (
                f"your token was not sent, because only this directory names {server}; if you"
                f" trust that server, run: kl login {server}"
            )
        return KilolockError(error.code, f"{error.message}; {advice}")


def _actor_headers(settings: Settings, *, is_outside_ci: bool) -> dict[str, str]:
    """Name the actor. If that is only a person's system user, their sign-in outranks it."""
    headers = {"Kilolock-Actor": quote(settings.actor)}
    if is_outside_ci and "actor" not in settings.sources:
        headers["Kilolock-Default-Actor"] = "true"
    return headers


def _route(settings: Settings) -> tuple[str, dict[str, str]]:
    """Return the server, and the address's other parameters: a proxy may need them."""
    assert settings.state_url is not None
    server = split_state_url(settings.state_url)[0]
    params = httpx.QueryParams(urlsplit(settings.state_url).query)
    return server, {name: params[name] for name in params if name not in _OUR_PARAMETERS}


def _credentials(settings: Settings) -> httpx.Headers:
    """Return the headers that only the server itself may see."""
    headers = httpx.Headers({name: str(value).strip() for name, value in settings.headers.items()})
    # If the user's token is withheld from an untrusted server, the backend's password replaces it.
    is_password = settings.sources.get("token") == "backend" or settings.token_withheld
    if settings.token and settings.username and is_password:
        # As Terraform sends it: a proxy may check both.
        basic = base64.b64encode(f"{settings.username}:{settings.token}".encode())
        headers["Authorization"] = f"Basic {basic.decode()}"
    elif settings.token:
        headers["Authorization"] = f"Bearer {settings.token}"
    return headers


async def _blocks(body: bytes) -> AsyncIterator[bytes]:
    """Split a body. The timeout is for each block."""
    for start in range(0, len(body), _BLOCK_BYTES):
        yield body[start : start + _BLOCK_BYTES]


def _is_json(response: httpx.Response) -> bool:
    return str(response.headers.get("Content-Type")).startswith("application/json")


class _VersionBody(msgspec.Struct):
    version: Annotated[str, msgspec.Meta(pattern=r"^\d+\.\d+[\w.+-]*$", max_length=100)]


class _ErrorBody(msgspec.Struct):
    """The body of a Kilolock server's error response, in which `error` is the error code."""

    error: str
    message: str
    details: dict[str, Any] | None = None


async def _read_error(response: httpx.Response) -> KilolockError:
    """Return the error that a response describes. The response may also come from a proxy."""
    try:
        content = await response.aread() if _is_json(response) else b""
        body = msgspec.json.decode(content, type=_ErrorBody)
    except (msgspec.DecodeError, UnicodeDecodeError):
        return _foreign_response(response)
    return KilolockError(body.error, body.message, body.details)


def _foreign_response(response: httpx.Response) -> KilolockError:
    """Return the error for a response that is not from kld."""
    url = _without_secrets(response.request.url)
    status = f"{url} returned {response.status_code} {response.reason_phrase}"
    if response.status_code in retries.GATEWAY_ERRORS:
        advice = "if this was a change, it may have been applied, so check kl history"
        return KilolockError("unexpected_answer", f"{status}: kld did not respond; {advice}")
    codes = {401: "unauthenticated", 403: "forbidden"}
    return KilolockError(
        codes.get(response.status_code, "unexpected_answer"),
        f"{status}, which is not a Kilolock response; check the state URL and any proxy",
    )


def _without_secrets(url: httpx.URL) -> httpx.URL:
    return url.copy_with(userinfo=b"", query=None)


def _redirect_error(url: httpx.URL, problem: str) -> KilolockError:
    return KilolockError(
        "unexpected_answer",
        f"the server redirects to {_without_secrets(url)}, {problem};"
        " set the state URL to the final address",
    )


def _invalid_request() -> KilolockError:
    return KilolockError(
        "invalid_configuration", "the state URL, the token or a header has an invalid character"
    )


@contextmanager
def _translating_errors(client: httpx.AsyncClient) -> Iterator[None]:
    """Turn the exceptions of httpx and ssl into errors that tell the user what to check."""
    try:
        yield
    except (httpx.LocalProtocolError, httpx.InvalidURL):  # its message may repeat a secret
        raise _invalid_request() from None
    except (httpx.HTTPError, ssl.SSLError) as exc:
        server = client.base_url.copy_with(userinfo=b"")
        reason = str(exc) or type(exc).__name__
        if isinstance(exc, httpx.ConnectError | httpx.ConnectTimeout):
            hint = CA_ADVICE if is_untrusted(exc) else "Is the server running?"
            message = f"cannot reach {server}: {reason}. {hint}"
        else:
            required = "a client certificate" if server.scheme == "https" else "https"
            hint = f"Try again. Does the server require {required}?"
            message = f"the connection to {server} broke: {reason.rstrip('.')}. {hint}"
        raise KilolockError("server_unavailable", message) from exc
