"""Send the requests of an import to the API of one host.

The token goes only to that host and port. A download may lead to a signed URL elsewhere, which is
itself a secret. So this module follows redirects itself, and no error quotes a URL or a response.
"""

import math
import re
import weakref
from collections.abc import Mapping
from decimal import Decimal
from threading import Lock
from typing import Final, TypeVar

import httpx
import msgspec

from pyengine.client.connections.retries import retry_after
from pyengine.client.migration.sources.kinds import Kind
from pyengine.client.migration.sources.service_locations import normal_host
from pyengine.client.migration.sources.store import UnusableError
from pyengine.errors import KilolockError
from pyengine.network.http_options import client_options, describe_failure, is_untrusted
from pyengine.network.retrying import pausing, retry
from pyengine.settings.values import invalid

T = TypeVar("T")

PAUSES: Final = (0.5, 2, 5)  # seconds before each repeat of a request that has failed
# A rate limit is shared with the user's other jobs, so one request may be refused many times.
_MOST_THROTTLED: Final = 20
_LONGEST_WAIT_SECONDS: Final = 300
_MOST_REDIRECTS: Final = 5
_TIMEOUT_SECONDS: Final = 60
_LOCATION: Final = re.compile(
    r"\w+://(?P<host>(?:[\w.-]+|\[[\da-fA-F:]+\])(?::\d{1,5})?)/(?P<path>\w[\w.-]*(?:/\w[\w.-]*)*)/?",
    re.ASCII,
)


class HiddenError(UnusableError):
    """The service has refused a request. It may give the same response for what does not exist."""


class _ThrottledError(Exception):
    """The service asks for a pause before the next request."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds


def split_location(location: str, kind: Kind) -> tuple[str, str]:
    """Return the host and the path of a source. The error does not repeat a token in the URL."""
    found = _LOCATION.fullmatch(location)
    try:
        if found and httpx.URL(f"https://{found['host']}").host:
            return normal_host(found["host"]), found["path"]
    except (httpx.InvalidURL, ValueError):
        pass
    raise invalid(f"the location must be {kind.form}, without credentials")


def service_error(message: str) -> KilolockError:
    """Return an error that another run may not have."""
    return KilolockError("migration_failed", message)


class Service:
    """The API at https://HOST. Threads may share it. Methods raise KilolockError."""

    def __init__(self, host: str, token: str, token_name: str) -> None:
        """`token_name` tells the user where the token is."""
        if not re.fullmatch(r"[!-~]+", token):
            raise invalid(f"{token_name} has characters that no token has")
        self.host = host
        self._url = httpx.URL(f"https://{host}/")
        self._token, self._token_name = token, token_name
        # One client for each host and port, because their proxies may differ.
        self._clients: dict[bytes, httpx.Client] = {}
        self._mutex = Lock()

    def resolve(self, target: str, base: httpx.URL | None = None) -> httpx.URL:
        """Return the URL of a path or of a link from the service."""
        try:
            url = (base or self._url).join(target)
        except (httpx.InvalidURL, ValueError):
            raise service_error(f"{self.host} has returned an invalid URL") from None
        if url.scheme != "https":
            raise service_error(f"{self.host} has returned a URL that does not use HTTPS")
        return url

    def is_own(self, url: httpx.URL) -> bool:
        """Return whether a URL may get the token."""
        return (url.scheme, url.netloc) == (self._url.scheme, self._url.netloc)

    def read_json(
        self,
        shape: type[T],
        target: str,
        parameters: Mapping[str, str] | None = None,
        *,
        body: object = None,
    ) -> T:
        """Return a decoded response. A `body` makes the request a POST, for a GraphQL query."""
        url = self.resolve(target)
        if parameters:
            url = url.copy_merge_params(parameters)
        try:
            return msgspec.json.decode(self._follow(url, body), type=shape)
        except (msgspec.DecodeError, ValueError, RecursionError):
            raise service_error(
                f"{self.host} has not responded as its API should; check the host name"
            ) from None

    def download(self, target: str) -> bytes:
        """Return the content at a path, or at a URL that may be signed."""
        return self._follow(self.resolve(target), None)

    def _follow(self, url: httpx.URL, body: object) -> bytes:
        for _ in range(_MOST_REDIRECTS):
            response = self._send_patiently(url, body)
            if not response.has_redirect_location or body is not None:
                return self._content_of(response)
            url = self.resolve(response.headers["Location"], url)
        raise service_error(f"{self.host} redirects a request too often")

    def _content_of(self, response: httpx.Response) -> bytes:
        status, url = response.status_code, response.request.url
        if status == httpx.codes.OK:
            return response.content
        problem = f"{url.netloc.decode()} has returned HTTP status {status}"
        if status == httpx.codes.UNAUTHORIZED and self.is_own(url):
            raise service_error(f"{problem}: {self._token_name} is invalid or has expired")
        if status in (httpx.codes.FORBIDDEN, httpx.codes.NOT_FOUND):
            raise HiddenError(f"{problem}: it does not exist, or the token may not read it")
        raise service_error(problem)

    def _send_patiently(self, url: httpx.URL, body: object) -> httpx.Response:
        """Repeat a request after a rate limit, a server error or a network error."""
        try:
            return retry(lambda: self._send_in_turn(url, body), _is_temporary, **pausing(PAUSES))
        except _ThrottledError:
            message = f"{self.host} keeps limiting the requests; try again later"
            raise service_error(message) from None
        except httpx.HTTPStatusError as exc:
            return exc.response
        except (httpx.HTTPError, httpx.InvalidURL) as exc:
            reason = describe_failure(exc)
            raise service_error(f"cannot reach {url.netloc.decode()}: {reason}") from None

    def _send_in_turn(self, url: httpx.URL, body: object) -> httpx.Response:
        """Wait as long as a rate limit asks for."""
        return retry(
            lambda: self._send(url, body),
            lambda exc: isinstance(exc, _ThrottledError) and exc.seconds <= _LONGEST_WAIT_SECONDS,
            stop=lambda state: state.attempt_number > _MOST_THROTTLED,
            wait=lambda state: state.outcome.exception().seconds,
        )

    def _send(self, url: httpx.URL, body: object) -> httpx.Response:
        with self._mutex:
            client = self._clients.get(url.netloc)
            if client is None:
                client = httpx.Client(timeout=_TIMEOUT_SECONDS, **client_options(url))
                self._clients[url.netloc] = client
                weakref.finalize(self, client.close)
        headers = {"Authorization": f"Bearer {self._token}"} if self.is_own(url) else {}
        method = "GET" if body is None else "POST"
        response = client.request(method, url, json=body, headers=headers)
        if response.status_code == httpx.codes.TOO_MANY_REQUESTS:
            raise _ThrottledError(_requested_wait(response))
        return response.raise_for_status() if response.is_server_error else response


def _is_temporary(error: BaseException) -> bool:
    return isinstance(error, httpx.HTTPError) and not is_untrusted(error)


def _requested_wait(response: httpx.Response) -> float:
    """Return the seconds until a rate limit ends. HCP Terraform has a header of its own."""
    reset = response.headers.get("X-RateLimit-Reset", "")
    # Other servers give a point in time in that header.
    if "Retry-After" in response.headers or not re.fullmatch(r"[0-9]{1,3}(\.[0-9]+)?", reset):
        return retry_after(response, default=1)
    return math.ceil(Decimal(reset) * 1000) / 1000
