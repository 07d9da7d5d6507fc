"""Open connections as Terraform does: with the backend's TLS settings and Go's proxy rules.

`kl` and Terraform talk to the same server, so a setup that works for Terraform must also work for
`kl`. Python's defaults differ from Go's in how they read NO_PROXY and which CAs they trust.
"""

import os
import re
import ssl
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Final

import httpx

from pyengine.settings import Settings, is_loopback
from pyengine.settings.values import invalid

_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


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
        tls = _tls(self._settings) if proxy.startswith("https:") else None
        try:
            via = httpx.Proxy(proxy, ssl_context=tls)
        except (ValueError, httpx.InvalidURL):  # its message may repeat a password
            raise invalid(
                f"invalid {scheme.upper()}_PROXY or ALL_PROXY: use an http://, https:// or"
                " socks5:// URL"
            ) from None
        return httpx.AsyncHTTPTransport(verify=verify, proxy=via)


def proxy_for(url: httpx.URL, env: Mapping[str, str]) -> str | None:
    """Return the proxy that Terraform (Go) would use for a URL, or else ALL_PROXY."""

    def variable(name: str) -> str:
        return env.get(name.upper()) or env.get(name, "")

    proxy = variable(f"{url.scheme}_proxy") or variable("all_proxy")
    if not proxy or is_loopback(url.host):
        return None

    port = url.port or (443 if url.scheme == "https" else 80)
    exceptions = [entry.strip() for entry in variable("no_proxy").lower().split(",")]
    if any(_covers(entry, url.host, port) for entry in exceptions if entry):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _covers(entry: str, host: str, port: int) -> bool:
    """Return whether an entry of NO_PROXY applies: *, a network, an address or a domain."""
    if entry == "*":
        return True
    if with_port := re.fullmatch(r"(\[.*\]|[^:]+):(\d+)", entry):
        if int(with_port[2]) != port:
            return False
        entry = with_port[1].strip("[]")
    try:
        address = ip_address(host)
    except ValueError:
        if entry.startswith((".", "*.")):  # subdomains only
            return host.endswith(entry.removeprefix("*"))
        return f".{host}".endswith(f".{entry}")
    with suppress(ValueError):
        return address in ip_network(entry, strict=False)
    return False


def _tls(settings: Settings) -> ssl.SSLContext:
    """Return a TLS context with the trusted CAs and the client certificate of the settings."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if settings.skip_cert_verification:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif not settings.server_ca or settings.sources.get("state_url") != "backend":
        # A CA replaces the system's only for the backend's own address.
        context = system_trust()
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # Go accepts an intermediate CA as a root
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


def system_trust() -> ssl.SSLContext:
    """Return a context that trusts the system's CAs, SSL_CERT_FILE and SSL_CERT_DIR."""
    import truststore

    context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # On macOS, truststore does not read these variables.
    if file := os.environ.get("SSL_CERT_FILE"):
        try:
            context.load_verify_locations(file)
        except OSError as exc:
            raise invalid(f"cannot use SSL_CERT_FILE {file}: {exc}") from exc
    for certificate in _certificates_in(os.environ.get("SSL_CERT_DIR", "")):
        with suppress(ssl.SSLError):
            context.load_verify_locations(cadata=certificate)
    return context


def _certificates_in(directories: str) -> set[str]:
    """Read every file, and skip unreadable ones, as Go does. OpenSSL reads only hashed names."""
    found: set[str] = set()
    for directory in filter(None, directories.split(os.pathsep)):
        for path in Path(directory).glob("*"):
            with suppress(OSError):
                if path.is_file():
                    found.update(_CERTIFICATE.findall(path.read_text("ascii", "ignore")))
    return found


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
