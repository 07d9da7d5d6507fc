"""Verify OpenID Connect identities. The rules that admit them are in kl.exchange_token.

The server contacts only the issuer of a rule, never an address that a token names.
"""

import asyncio
import math
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote_plus

import httpx
import jwt
import msgspec

from pyengine.errors import KilolockError
from pyengine.network.http_options import CA_ADVICE, client_options, is_untrusted
from pyengine.network.pkce import challenge_of
from pyengine.settings import is_loopback

Json = dict[str, Any]

_ALGORITHMS: Final = (
    *(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    "EdDSA",
)
_CLOCK_SKEW_SECONDS: Final = 60
_CACHE_SECONDS: Final = 300  # how long a key that the issuer has removed still passes
_PAUSE_SECONDS: Final = 1  # between fetches, which anyone can cause with an unknown key ID
_TIMEOUT_SECONDS: Final = 10


@dataclass(frozen=True)
class IdentityProvider:
    """A row of kl.identity_providers. `scopes` is None in a rule for jobs."""

    rule: str
    issuer: str
    audience: str
    keys: Json | None
    scopes: str | None
    client_secret: str | None = field(repr=False)


@dataclass
class _Document:
    """A cached discovery document or key set. Times are when a fetch began."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    value: Json = field(default_factory=dict)
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    problem: str = ""


class Verifier:
    """Verifies identity tokens, and caches the documents of their issuers."""

    def __init__(self) -> None:
        self._documents: dict[str, _Document] = defaultdict(_Document)

    async def verify(self, provider: IdentityProvider, id_token: str) -> Json:
        """Return the claims of a token. Raises `unauthenticated`, `issuer_unavailable`."""
        return await self._decode(provider, id_token, required=["exp", "iss", "aud", "sub"])

    async def _decode(self, provider: IdentityProvider, signed: str, required: list[str]) -> Json:
        """Return the claims of a JWT that the issuer has signed for the rule's audience."""
        try:
            header = jwt.get_unverified_header(signed)
            if header.get("alg") not in _ALGORITHMS:
                raise _rejected(provider, "its algorithm is not RSA, ECDSA or EdDSA")
            return jwt.decode(
                signed,
                await self._find_key(provider, header),
                algorithms=_ALGORITHMS,
                audience=provider.audience,
                issuer=provider.issuer,
                leeway=_CLOCK_SKEW_SECONDS,
                options={"require": required},
            )
        except (jwt.PyJWTError, RecursionError) as exc:
            raise _rejected(provider, str(exc)) from exc

    async def redeem(
        self, provider: IdentityProvider, code: str, verifier: str, redirect_uri: str
    ) -> Json:
        """Return the claims of the person whom the issuer gave an authorization code."""
        configuration = await self._discover(provider)
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "code_verifier": verifier,
            "redirect_uri": redirect_uri,
        }
        credentials = None
        if provider.client_secret:
            credentials = quote_plus(provider.audience), quote_plus(provider.client_secret)
        else:
            form["client_id"] = provider.audience
        tokens = await _request(
            "POST", configuration.get("token_endpoint"), data=form, auth=credentials
        )
        claims = await self.verify(provider, str(tokens.get("id_token")))
        # The nonce binds the code to its verifier even if the issuer ignores PKCE.
        if claims.get("nonce") != challenge_of(verifier):
            raise _rejected(provider, "it belongs to another sign-in")
        if claims.get("azp", provider.audience) != provider.audience:
            raise _rejected(provider, "it was issued to another client")
        if "userinfo_endpoint" not in configuration:
            return claims
        # Many issuers list groups only here.
        profile = await self._read_userinfo(provider, configuration["userinfo_endpoint"], tokens)
        if profile.get("sub") != claims["sub"]:
            raise _rejected(provider, "the userinfo response describes another person")
        return profile | claims

    async def authorization_url(
        self, provider: IdentityProvider, redirect_uri: str, state: str, challenge: str
    ) -> str:
        """Return the issuer's page at which a person signs in."""
        url = _secure_url((await self._discover(provider)).get("authorization_endpoint"))
        parameters = {
            "response_type": "code",
            "client_id": provider.audience,
            "redirect_uri": redirect_uri,
            "scope": provider.scopes,
            "state": state,
            "nonce": challenge,
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }
        return str(url.copy_merge_params(parameters))

    async def _read_userinfo(self, provider: IdentityProvider, url: object, tokens: Json) -> Json:
        """Return the claims of the userinfo endpoint, which responds with JSON or a signed JWT."""
        bearer = {"Authorization": f"Bearer {tokens.get('access_token')}"}
        response = await _send("GET", url, headers=bearer)
        is_signed = response.headers.get("Content-Type", "").lower().startswith("application/jwt")
        if not (response.is_success and is_signed):
            return _read_json(response)
        try:
            # Unlike an ID token, it need not expire.
            return await self._decode(provider, response.text.strip(), ["iss", "aud", "sub"])
        except KilolockError as exc:
            raise KilolockError(exc.code, f"{exc.message} (in the signed userinfo)") from exc

    async def _find_key(self, provider: IdentityProvider, header: Json) -> jwt.PyJWK:
        if provider.keys:
            key = _choose_key(provider.keys, header)
        else:
            url = str((await self._discover(provider)).get("jwks_uri"))
            key = _choose_key(await self._fetch(url, _CACHE_SECONDS), header)
            # The issuer may have rotated its keys.
            key = key or _choose_key(await self._fetch(url, 0), header)
        if key is None:
            raise _rejected(provider, "no known key of the rule's issuer has signed it")
        return key

    async def _discover(self, provider: IdentityProvider) -> Json:
        url = f"{provider.issuer.rstrip('/')}/.well-known/openid-configuration"
        configuration = await self._fetch(url, _CACHE_SECONDS)
        if configuration.get("issuer") != provider.issuer:
            raise _unavailable(f"{url} names the issuer {configuration.get('issuer')}")
        return configuration

    async def _fetch(self, url: str, max_age: int) -> Json:
        """Return a document that is at most `max_age` seconds old. Waiters share one fetch."""
        document, now = self._documents[url], time.monotonic()
        if document.fetched_at < now - max_age:
            async with document.lock:
                if document.fetched_at < now - max_age and document.tried_at < now:
                    await asyncio.sleep(max(0, document.tried_at + _PAUSE_SECONDS - now))
                    began = time.monotonic()
                    document.tried_at, document.problem = began, f"fetching {url} was interrupted"
                    try:
                        document.value, document.fetched_at = await _request("GET", url), began
                    except KilolockError as exc:
                        document.problem = exc.message
        if document.fetched_at < now - max_age:
            raise KilolockError("issuer_unavailable", document.problem)
        return document.value


def _choose_key(key_set: Json, header: Json) -> jwt.PyJWK | None:
    keys = key_set.get("keys")
    for key in keys if isinstance(keys, list) else ():
        if (
            isinstance(key, dict)
            and header.get("kid") in (None, key.get("kid"))
            and key.get("use", "sig") == "sig"
            and key.get("alg", header["alg"]) == header["alg"]
        ):
            with suppress(jwt.PyJWTError, ValueError, TypeError):  # a key of another type
                return jwt.PyJWK(key, header["alg"])
    return None


async def _request(method: str, address: object, **options: Any) -> Json:  # noqa: ANN401
    return _read_json(await _send(method, address, **options))


async def _send(method: str, address: object, **options: Any) -> httpx.Response:  # noqa: ANN401
    url = _secure_url(address)
    try:
        async with (
            asyncio.timeout(_TIMEOUT_SECONDS),
            httpx.AsyncClient(timeout=_TIMEOUT_SECONDS, **client_options(url)) as client,
        ):
            return await client.request(method, url, **options)
    except KilolockError as exc:  # the server's own proxy or CA settings
        raise _unavailable(exc.message) from exc
    except (httpx.HTTPError, OSError) as exc:
        reason = str(exc) if isinstance(exc, httpx.ConnectError) else type(exc).__name__
        if is_untrusted(exc):
            reason += f". {CA_ADVICE}, in the environment of kld"
        raise _unavailable(f"cannot reach {url}: {reason}") from exc


def _read_json(response: httpx.Response) -> Json:
    method, url = response.request.method, response.request.url
    with suppress(msgspec.DecodeError, UnicodeDecodeError):
        body = msgspec.json.decode(response.content, type=Json)
        if response.is_success:
            return body
        if method == "POST" and response.is_client_error:
            raise KilolockError(
                "unauthenticated", f"the identity provider refused the sign-in: {body.get('error')}"
            )
    raise _unavailable(f"{url} returned status {response.status_code} without the expected JSON")


def _secure_url(address: object) -> httpx.URL:
    with suppress(httpx.InvalidURL):
        url = httpx.URL(str(address))
        if url.scheme == "https" or (url.scheme == "http" and is_loopback(url.host)):
            return url
    raise _unavailable(f"the endpoint {address} is not an https URL")


def _rejected(provider: IdentityProvider, reason: str) -> KilolockError:
    return KilolockError(
        "unauthenticated", f'the identity token is not valid for rule "{provider.rule}": {reason}'
    )


def _unavailable(reason: str) -> KilolockError:
    return KilolockError("issuer_unavailable", f"cannot use the identity provider: {reason}")
