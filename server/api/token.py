"""POST /v1/token: exchange an OpenID Connect identity for a short-lived token."""

import asyncio
from typing import Final

import msgspec
from sanic import Blueprint, HTTPResponse, Request
from sanic.exceptions import RequestTimeout
from sanic.response import json

from pyengine import db
from pyengine.errors import KilolockError
from server.api import engine
from server.auth import CALLBACK, EXCHANGE
from server.bodies import read_body
from server.oidc import IdentityProvider, Json, Verifier

# The caller has no token yet.
_BODY_BYTES: Final = 64 << 10
_BODY_SECONDS: Final = 10


class _Exchange(msgspec.Struct):
    """A job sends `id_token`. `kl login` sends the authorization code and its verifier."""

    rule: str
    id_token: str = ""
    code: str = ""
    code_verifier: str = ""


def blueprint() -> Blueprint:
    """Return the route."""
    routes = Blueprint("token")
    routes.add_route(exchange, EXCHANGE, methods=["POST"])
    return routes


async def exchange(request: Request) -> HTTPResponse:
    """Return a token and its expiry, if the named rule admits the identity."""
    try:
        async with asyncio.timeout(_BODY_SECONDS):
            given = engine.parse(await read_body(request, _BODY_BYTES), _Exchange)
    except TimeoutError:
        raise RequestTimeout("the body did not arrive in time") from None
    provider = await find_provider(request, given.rule, for_people=bool(given.code))
    verifier: Verifier = request.app.ctx.verifier
    if given.code:
        callback = callback_url(request)
        claims = await verifier.redeem(provider, given.code, given.code_verifier, callback)
    else:
        claims = await verifier.verify(provider, given.id_token.strip())
    return json(await issue_token(request, provider, claims), headers={"Cache-Control": "no-store"})


async def list_providers(request: Request, *, for_people: bool) -> list[IdentityProvider]:
    """Return the rules for people, or those for jobs."""
    database: db.Database = request.app.ctx.database
    async with database.transaction(read_only=True) as conn:
        rows = await db.call_rows(conn, "identity_providers")
    providers = [msgspec.convert(row._asdict(), IdentityProvider) for row in rows]
    return [provider for provider in providers if bool(provider.scopes) == for_people]


async def find_provider(request: Request, rule: str, *, for_people: bool) -> IdentityProvider:
    """Return one rule. Raises `invalid_request`."""
    for provider in await list_providers(request, for_people=for_people):
        if provider.rule == rule:
            return provider
    kind = "people" if for_people else "jobs"
    raise KilolockError(
        "invalid_request", f"there is no rule {rule[:128]!r} for {kind}; see: kld rule list"
    )


async def issue_token(request: Request, provider: IdentityProvider, claims: Json) -> Json:
    """Return `token` and `expires_at` for verified claims. Raises `forbidden`."""
    database: db.Database = request.app.ctx.database
    async with database.transaction() as conn:
        (issued,) = await db.call_rows(
            conn, "exchange_token", rule=provider.rule, claims=msgspec.json.encode(claims).decode()
        )
    return {"token": issued.token, "expires_at": issued.expires_at.isoformat()}


def callback_url(request: Request) -> str:
    """Return the redirect URI. It never comes from a header, which a client could choose."""
    public_url = request.app.ctx.settings.public_url
    if public_url is None:
        raise KilolockError(
            "unsupported_capability", "single sign-on needs: kld serve --public-url URL"
        )
    return f"{public_url}{CALLBACK}"
