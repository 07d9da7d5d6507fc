"""Open connections to the server as Terraform does, with the backend's TLS settings.

The proxy rules and the system's CAs are those of all clients, in pyengine/network/http_options.py.
"""

import os
import ssl
import tempfile

import httpx

from pyengine.network.http_options import open_proxy, proxy_for, system_trust, tls_context
from pyengine.settings import Settings
from pyengine.settings.values import invalid


class Transport(httpx.AsyncBaseTransport):
    """Chooses the proxy for each request, because a redirect can lead to another host."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        # One connection pool for each pair of URL scheme and proxy.
        self._routes: dict[tuple[str, str | None], httpx.AsyncHTTPTransport] = {}

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request. Raises `invalid_configuration`."""
        route = request.url.scheme, proxy_for(request.url, os.environ)
        if route not in self._routes:
            self._routes[route] = self._open(*route)
        return await self._routes[route].handle_async_request(request)

    async def aclose(self) -> None:
        """Close all connections."""
        for transport in self._routes.values():
            await transport.aclose()

    def _open(self, scheme: str, proxy: str | None) -> httpx.AsyncHTTPTransport:
        # Loading certificates takes a tenth of a short command.
        verify = _tls(self._settings) if scheme == "https" else False
        if proxy is None:
            return httpx.AsyncHTTPTransport(verify=verify)
        via = open_proxy(proxy, scheme, lambda: _tls(self._settings))
        return httpx.AsyncHTTPTransport(verify=verify, proxy=via)


def _tls(settings: Settings) -> ssl.SSLContext:
    """Return a TLS context with the trusted CAs and the client certificate of the settings."""
    context = tls_context()
    if settings.skip_cert_verification:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif not settings.server_ca or settings.sources.get("state_url") != "backend":
        # A CA replaces the system's only for the backend's own address.
        context = system_trust()
    if settings.server_ca:
        try:
            # Bundles have comments with the names of their CAs, and ssl accepts only ASCII.
            pem = settings.server_ca.encode("ascii", "ignore").decode()
            context.load_verify_locations(cadata=pem)
        except (ssl.SSLError, ValueError) as exc:
            raise invalid("client_ca_certificate_pem must contain a PEM certificate") from exc
    if settings.client_certificate or settings.client_key:
        _load_client_certificate(context, settings)
    return context


def _load_client_certificate(context: ssl.SSLContext, settings: Settings) -> None:
    # ssl reads keys only from files. This one has mode 0600, and is deleted at once.
    with tempfile.NamedTemporaryFile() as file:
        file.write(f"{settings.client_certificate or ''}\n{settings.client_key or ''}\n".encode())
        file.flush()
        try:
            context.load_cert_chain(file.name, password="")  # never prompt
        except ssl.SSLError as exc:
            raise invalid(
                "client_certificate_pem and client_private_key_pem must contain a PEM certificate"
                " and its unencrypted key"
            ) from exc
