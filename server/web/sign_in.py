"""Sign in with a token, or at an identity provider with the authorization code flow.

The server stores nothing between the two requests of that flow, so any server can finish it. For
`kl login` it only relays the code to loopback; `kl` has the verifier, and calls /v1/token.
"""

import base64
import re
import secrets
from contextlib import suppress
from typing import Final
from urllib.parse import quote, urlencode

import msgspec
from sanic import Blueprint, HTTPResponse, Request

from pyengine import db
from pyengine.errors import KilolockError
from pyengine.network.pkce import challenge_of
from server.api.token import callback_url, find_provider, issue_token, list_providers
from server.auth import CALLBACK, COOKIE, token_of
from server.oidc import Verifier
from server.web.public_url import needs_secure_cookies, public_path
from server.web.rendering import render
from server.web.routing import Arguments, read_arguments
from server.web.static_files import HEADERS

_BACK: Final = re.compile(r"/ui(?!/sign-in)(/[a-z-]*)?(\?[!-~]{0,2500})?")
_ATTEMPT_COOKIE: Final = "kilolock_sign_in"
_ATTEMPT_SECONDS: Final = 600


class _Attempt(msgspec.Struct):
    """A sign-in in progress. `port` is where `kl login` listens."""

    rule: str
    state: str
    verifier: str = ""
    back: str = "/ui"
    port: int = 0


def add_routes(routes: Blueprint) -> None:
    """Add the routes, which need no token."""
    routes.add_route(sign_in, "/ui/sign-in", methods=["POST"])
    routes.add_route(start, "/ui/sign-in/start", methods=["GET"])
    routes.add_route(callback, CALLBACK, methods=["GET"])


async def sign_in(request: Request) -> HTTPResponse:
    """Store the form's token in the cookie and redirect back. An empty token signs out."""
    form = await read_arguments(request)
    token = form.get("token", "").strip()
    if not token:
        await _revoke_sign_in(request)
    response = _redirect(public_path(request, _local(form.get("back", ""))))
    _set_token_cookie(request, response, token)
    return response


async def _revoke_sign_in(request: Request) -> None:
    """Revoke the cookie's token if a sign-in issued it. A failure keeps the cookie, for a retry."""
    token = token_of(request)
    if token is None or request.app.ctx.settings.auth != "database":
        return
    database: db.Database = request.app.ctx.database
    try:
        await database.run(lambda conn: db.call(conn, "sign_out"), db.Caller(token=token))
    except KilolockError as exc:
        if exc.code != "unauthenticated":  # otherwise the token is already useless
            raise KilolockError(
                exc.code,
                "You are still signed in, because the server could not revoke your token."
                " Try to sign out again.",
            ) from exc


async def start(request: Request) -> HTTPResponse:
    """Send the browser to the issuer of a rule. Without a rule, list the rules."""
    given = await read_arguments(request)
    back = _local(given.get("back", ""))
    if "rule" not in given:
        rules = [provider.rule for provider in await list_providers(request, for_people=True)]
        if len(rules) != 1:
            return render(request, "choose_rule.html", rules=rules, back=back)
        given["rule"] = rules[0]
    provider = await find_provider(request, given["rule"], for_people=True)
    if "port" in given:
        attempt, challenge = _attempt_of_kl(given), given["challenge"]
    else:
        attempt = _Attempt(provider.rule, secrets.token_urlsafe(), secrets.token_urlsafe(), back)
        challenge = challenge_of(attempt.verifier)
    verifier: Verifier = request.app.ctx.verifier
    response = _redirect(
        await verifier.authorization_url(provider, callback_url(request), attempt.state, challenge)
    )
    _set_attempt_cookie(request, response, attempt)
    return response


async def callback(request: Request) -> HTTPResponse:
    """Receive the authorization code."""
    try:
        return await _finish(request, await read_arguments(request))
    except KilolockError as exc:
        return render(request, "sign_in.html", exc.http_status, refused=exc.message, here="/ui")


async def _finish(request: Request, given: Arguments) -> HTTPResponse:
    attempt = _read_attempt(request, given.get("state", ""))
    provider = await find_provider(request, attempt.rule, for_people=True)
    if given.get("iss", provider.issuer) != provider.issuer:  # RFC 9207
        raise KilolockError(
            "unauthenticated", "the response comes from another identity provider; sign in again"
        )
    if attempt.port:
        relayed = [item for item in given.items() if item[0] in ("state", "code", "error")]
        response = _redirect(f"http://127.0.0.1:{attempt.port}/login?{urlencode(relayed)}")
    elif "code" not in given:
        raise KilolockError(
            "unauthenticated", f"the identity provider refused the sign-in: {given.get('error')}"
        )
    else:
        verifier: Verifier = request.app.ctx.verifier
        code, url = given["code"], callback_url(request)
        claims = await verifier.redeem(provider, code, attempt.verifier, url)
        issued = await issue_token(request, provider, claims)
        # After a redirect the request would still be cross-site, and lack the cookie.
        back = _local(attempt.back)
        response = render(request, "signed_in.html", back=back)
        response.headers["Refresh"] = f"0; url={public_path(request, back)}"
        _set_token_cookie(request, response, issued["token"])
    _set_attempt_cookie(request, response, None)
    return response


def _attempt_of_kl(given: Arguments) -> _Attempt:
    patterns = {"port": r"[1-9]\d{3,4}", "state": r"[\w-]{43}", "challenge": r"[\w-]{43}"}
    for name, pattern in patterns.items():
        if not re.fullmatch(pattern, given.get(name, ""), re.ASCII):
            raise KilolockError(
                "invalid_request",
                f"invalid {name}; copy the whole URL that kl login printed",
            )
    return _Attempt(given["rule"], given["state"], port=int(given["port"]))


def _read_attempt(request: Request, state: str) -> _Attempt:
    with suppress(ValueError, msgspec.DecodeError):
        kept = base64.urlsafe_b64decode(f"{request.cookies.get(_ATTEMPT_COOKIE) or ''}==")
        attempt = msgspec.json.decode(kept, type=_Attempt)
        if secrets.compare_digest(attempt.state.encode(), state.encode()):
            return attempt
    raise KilolockError(
        "unauthenticated", "this sign-in has expired, or began in another browser; try again"
    )


def _set_attempt_cookie(request: Request, response: HTTPResponse, attempt: _Attempt | None) -> None:
    response.add_cookie(
        _ATTEMPT_COOKIE,
        base64.urlsafe_b64encode(msgspec.json.encode(attempt)).decode().rstrip("="),
        path=public_path(request, CALLBACK),
        max_age=_ATTEMPT_SECONDS if attempt else 0,
        httponly=True,
        samesite="Lax",  # the browser comes back from the issuer's site
        secure=needs_secure_cookies(request),
    )


def _set_token_cookie(request: Request, response: HTTPResponse, token: str) -> None:
    response.add_cookie(
        COOKIE,
        quote(token),
        path=public_path(request, "/ui"),
        max_age=None if token else 0,
        httponly=True,
        samesite="Strict",
        secure=needs_secure_cookies(request),
    )


def _local(back: str) -> str:
    return back if _BACK.fullmatch(back) else "/ui"


def _redirect(location: str) -> HTTPResponse:
    headers = {"Location": location, "Cache-Control": "no-store"}
    return HTTPResponse(status=303, headers=headers | HEADERS)
