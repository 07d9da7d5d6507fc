"""The proxy rules and the trusted CAs of every HTTP client in kl and kld.

They are Go's, because a setup that works for Terraform must also work for Kilolock. Python's
defaults differ in how they read NO_PROXY and which CAs they trust.
"""

import os
import re
import ssl
from collections.abc import Callable, Mapping
from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any, Final

import httpx

from pyengine.settings.values import invalid, is_loopback
from pyengine.text.pasted import read_trimmed

CA_ADVICE: Final = "If a private CA signed its certificate, set SSL_CERT_FILE to the CA certificate"
_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


def client_options(url: httpx.URL, env: Mapping[str, str] = os.environ) -> dict[str, Any]:
    """Return the arguments for an httpx client that requests one URL, and follows no redirect.

    Raises `invalid_configuration`.
    """
    proxy = proxy_for(url, env)
    return {
        "proxy": open_proxy(proxy, url.scheme, system_trust) if proxy else None,
        "verify": system_trust() if url.scheme == "https" else False,
        "trust_env": False,
    }


def is_untrusted(error: BaseException) -> bool:
    """Return whether a request has failed because of the server's certificate."""
    return "CERTIFICATE_VERIFY_FAILED" in str(error)


def describe_failure(error: Exception) -> str:
    """Name the failure of a request without its message, which may quote a secret."""
    if isinstance(error, httpx.HTTPStatusError):
        status = error.response.status_code
        return f"HTTP status {status} {httpx.codes.get_reason_phrase(status)}".rstrip()
    if is_untrusted(error):
        return f"the server is not trusted. {CA_ADVICE}"
    return type(error).__name__


def proxy_for(url: httpx.URL, env: Mapping[str, str]) -> str | None:
    """Return the proxy that Terraform (Go) would use for a URL, or else ALL_PROXY."""
    proxy = _variable(env, f"{url.scheme}_proxy") or _variable(env, "all_proxy")
    if not proxy or is_loopback(url.host):
        return None

    port = url.port or (443 if url.scheme == "https" else 80)
    exceptions = [entry.strip() for entry in _variable(env, "no_proxy").lower().split(",")]
    if any(_covers(entry, url.host, port) for entry in exceptions if entry):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def open_proxy(address: str, scheme: str, tls: Callable[[], ssl.SSLContext]) -> httpx.Proxy:
    """Return the proxy for the URLs of a scheme. Raises `invalid_configuration`."""
    context = tls() if address.startswith("https:") else None
    try:
        return httpx.Proxy(address, ssl_context=context)
    except (ValueError, httpx.InvalidURL):  # its message may repeat a password
        raise invalid(
            f"invalid {scheme.upper()}_PROXY or ALL_PROXY: use an http://, https:// or"
            " socks5:// URL"
        ) from None


def proxy_variables(url: httpx.URL, env: Mapping[str, str]) -> dict[str, str]:
    """Return an environment in which a library with other rules reaches a URL as kl would.

    Raises `invalid_configuration`.
    """
    if proxy := proxy_for(url, env):
        open_proxy(proxy, url.scheme, system_trust)  # the library would ignore an invalid one
        chosen = {f"{url.scheme}_proxy": proxy, "no_proxy": "localhost,127.0.0.0/8,::1"}
    else:  # a redirect to another host may still need the proxy
        chosen = {"no_proxy": f"{url.host},{_variable(env, 'no_proxy')}"}
    return {**env, **chosen, **{name.upper(): value for name, value in chosen.items()}}


def _variable(env: Mapping[str, str], name: str) -> str:
    return read_trimmed(env, name.upper()) or read_trimmed(env, name)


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


def tls_context(context_type: type[ssl.SSLContext] = ssl.SSLContext) -> ssl.SSLContext:
    """Return a client's context without any CA. As in Go, a trusted CA need not be a root."""
    context = context_type(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def system_trust() -> ssl.SSLContext:
    """Return a context that trusts the system's CAs, SSL_CERT_FILE and SSL_CERT_DIR."""
    import truststore

    context = tls_context(truststore.SSLContext)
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
