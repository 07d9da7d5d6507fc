"""Turn the credential of a request into a caller.

kld serve --auth open: no token is needed, but `peers` checks the user. static: one token, compared
here. database: the database checks the token's permissions (kl_internal.caller).
"""

import asyncio
import base64
import binascii
import hashlib
import hmac
import re
import time
from typing import Final
from urllib.parse import unquote, urlsplit

from sanic import Request

from pyengine import db
from pyengine.db import Caller
from pyengine.errors import KilolockError
from pyengine.settings import Settings, is_loopback
from pyengine.settings.state_url import STATES_PATH, UNLOCK_PATH
from pyengine.store.places import Places

COOKIE: Final = "kilolock_token"  # only the web UI reads it
EXCHANGE: Final = "/v1/token"
CALLBACK: Final = "/ui/sign-in/callback"
# Paths and path prefixes that need no token.
_PUBLIC: Final = (
    "/healthz",
    "/readyz",
    "/versionz",
    "/v1/version",
    "/v1/openapi.json",
    "/ui/sign-in",
    "/ui/files/",
)
# Here the database may let an expired token finish an apply under its own lock, end its run, and
# revoke itself.
_FINISHING: Final = (
    STATES_PATH,
    UNLOCK_PATH,
    "/v1/state-engine/",
    "/v1/call/apply_has_saved",
    "/v1/call/finish_scoped_apply",
    "/v1/call/record_inventory",
    "/v1/call/record_state_reads",
    "/v1/call/sign_out",
)
_KNOWN_SECONDS: Final = 60
_MOST_KNOWN: Final = 10_000  # every CI job has a token of its own
_FREE_GUESSES: Final = 100
_LONGEST_DELAY: Final = 5


class Authenticator:
    """Checks the credentials of all requests, before anything reads a body."""

    def __init__(self) -> None:
        self._known: dict[tuple[bytes, bool], tuple[float, str]] = {}
        self._guesses_until = 0.0

    async def check(self, request: Request) -> None:
        """Identify the caller, for `caller_of`. Raises `unauthenticated`."""
        if is_public(request) or request.route is None:
            return
        settings: Settings = request.app.ctx.settings
        header = request.headers.get("kilolock-actor")  # kl sends it; Terraform has its LockInfo
        actor = unquote(header).replace("\0", "\ufffd") if header else None
        request.ctx.caller = Caller(actor=actor)
        if settings.auth == "open":
            return
        token = token_of(request)
        if token is None:
            raise KilolockError(
                "unauthenticated",
                "a token is needed: send it as a bearer token or as the HTTP Basic password",
            )
        try:
            request.ctx.principal = await self._identify(request, settings, token)
        except KilolockError as exc:
            if exc.code == "unauthenticated":
                await self._slow_down()
            raise
        if settings.auth == "database":
            is_default = request.headers.get("kilolock-default-actor") == "true"
            request.ctx.caller = Caller(token=token, actor=actor, has_default_actor=is_default)

    async def _identify(self, request: Request, settings: Settings, token: str) -> str:
        """Return the name of a token. The database checks and records it once a minute."""
        if settings.auth == "static":
            if hmac.compare_digest(token.encode(), (settings.static_token or "").encode()):
                return "static"
            raise KilolockError(
                "unauthenticated", "the token does not match this server's KL_STATIC_TOKEN"
            )
        finishing = request.path.startswith(_FINISHING)
        key, now = (hashlib.sha256(token.encode()).digest(), finishing), time.monotonic()
        checked_at, principal = self._known.get(key, (-_KNOWN_SECONDS, ""))
        if now - checked_at >= _KNOWN_SECONDS:
            database: db.Database = request.app.ctx.database
            principal = await database.run(
                lambda conn: db.call(conn, "touch_token", finishing=finishing), Caller(token=token)
            )
            if len(self._known) >= _MOST_KNOWN:
                self._known.clear()
            self._known[key] = now, principal
        return principal

    async def _slow_down(self) -> None:
        """Delay the response after many invalid tokens. One guess a second remains undelayed."""
        now = time.monotonic()
        until = max(self._guesses_until, now - _FREE_GUESSES) + 1
        self._guesses_until = min(until, now + _LONGEST_DELAY)
        await asyncio.sleep(self._guesses_until - now)


def is_public(request: Request) -> bool:
    """Return whether a request needs no token."""
    return request.path in ("/", EXCHANGE) or request.path.startswith(_PUBLIC)


def caller_of(request: Request) -> Caller:
    """Return the caller of an authenticated request."""
    caller: Caller = request.ctx.caller
    return caller


def refuse_cross_site(request: Request) -> None:
    """Refuse a request that a browser sends on behalf of another site.

    Such a site can also resolve its own name to 127.0.0.1 (DNS rebinding). So a loopback server
    that requires no token accepts only loopback names in the Host header.
    """
    if request.route is None:
        return  # an unknown URL, or no HTTP at all
    if request.path == CALLBACK:
        return  # the identity provider sends the browser here; the parameter `state` protects it
    settings: Settings = request.app.ctx.settings
    host = request.headers.get("host", "")
    origin = request.headers.get("origin")
    site = request.headers.get("sec-fetch-site", "none")
    if site not in ("none", "same-origin"):
        raise KilolockError("forbidden", "a browser sent this request for another web page")
    is_public_origin = f"{settings.public_url}/".startswith(f"{origin}/") and settings.public_url
    if origin and urlsplit(origin).netloc != host and not is_public_origin:
        raise KilolockError(
            "forbidden",
            f"the browser shows {origin}, but the request arrived for {host}; behind a reverse"
            " proxy, start kld serve with --public-url (KL_PUBLIC_URL)",
        )
    name = urlsplit(f"//{host}").hostname or ""
    if settings.auth == "open" and is_loopback(settings.listen[0]) and not is_loopback(name):
        raise KilolockError(
            "forbidden",
            f"this server has no tokens and responds only at 127.0.0.1, not at {name!r}; a proxy in"
            " front of it needs --auth static or --auth database",
        )


async def require_access(request: Request, state: str, permission: str) -> Caller:
    """Return the caller. Raises `forbidden` without a permission, before the body is read."""
    places: Places = request.app.ctx.places
    caller = caller_of(request)
    await places.call(caller, "require_access", read_only=True, state=state, permission=permission)
    return caller


def is_page(request: Request) -> bool:
    """Return whether a request is for the web UI."""
    return request.path == "/ui" or request.path.startswith("/ui/")


def token_of(request: Request) -> str | None:
    """Return the bearer token, or the password of HTTP Basic, which is Terraform's way.

    The web UI uses a cookie instead. A browser would send a password to every route.
    """
    if is_page(request):
        token = unquote(request.cookies.get(COOKIE) or "")
        return token if _can_be_stored(token) else None
    scheme, _, value = (request.headers.get("authorization") or "").partition(" ")
    token = value.strip()
    if scheme.lower() == "basic":
        try:
            token = base64.b64decode(token, validate=True).decode().partition(":")[2].strip()
        except (binascii.Error, ValueError):
            return None
    elif scheme.lower() != "bearer":
        return None
    return token if _can_be_stored(token) else None


def _can_be_stored(token: str) -> bool:
    """Return whether PostgreSQL could store a token."""
    return token != "" and not re.search("[\0\ud800-\udfff]", token)
