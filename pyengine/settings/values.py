"""Parse the values of settings. No error message repeats a secret."""

import re
from typing import Final

from pyengine.errors import KilolockError
from pyengine.settings.state_url import SERVER_PATH, split
from pyengine.text.pasted import trimmed

# Not a URL, or one in which no / or @ in a password ends the user information too early.
_ONE_LOGIN: Final = re.compile(r"(?!\w+://)|\w+://([^/?@]*@)?[^?@]*(\?|$)")
_UNITS: Final = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}


def check_url(url: str, name: str) -> str:
    """Return the URL of a database if libpq reads it as its author meant it.

    Raises `invalid_configuration`, without the URL, which may contain a password.
    """
    import psycopg  # `kl` does not need it with a server

    try:
        ports = str(psycopg.conninfo.conninfo_to_dict(url).get("port") or "").split(",")
        if _ONE_LOGIN.match(url) and all(not port or 0 < int(port) < 65536 for port in ports):
            return url
    except (psycopg.Error, ValueError):
        pass  # raised below, because this error repeats the URL
    raise invalid(
        f"invalid {name}: use postgresql://USER@HOST:5432/DATABASE; check the port and the names of"
        " parameters. In a password, write / as %2F, @ as %40 and % as %25"
    )


def parse_listen(text: str) -> tuple[str, int]:
    """Split HOST:PORT, [IPV6]:PORT or :PORT (loopback). Raises `invalid_configuration`."""
    host, colon, port = text.rpartition(":")
    host = host.removeprefix("[").removesuffix("]") or "127.0.0.1"
    if not colon or not port.isdecimal() or int(port) > 65535 or (":" in host and "[" not in text):
        raise invalid(f"invalid listen address {text!r}: use HOST:PORT")
    return host, int(port)


def is_loopback(host: str) -> bool:
    """Return whether only this machine reaches `host`."""
    return host in ("localhost", "::1") or re.fullmatch(r"127(\.\d+){3}", host) is not None


def parse_size(value: int | str) -> int:
    """Return bytes from a number, or from a number with K, M or G (powers of 1024)."""
    match = re.fullmatch(r"\s*(\d+)\s*([kmg]?)(?:i?b)?\s*", str(value).lower())
    if match is None:
        raise invalid(f"invalid size {value!r}: use a number of bytes, such as 1073741824 or 1G")
    return int(match[1]) * _UNITS[match[2]]


def split_state_url(url: str) -> tuple[str, str]:
    """Return the URL of the server, and the name of the state or "". See `state_url.split`."""
    return split(url)


def parse_server_url(url: str) -> str:
    """Return the server of a URL that names a server or a state, without a trailing slash."""
    return split_state_url(url if "/v1/" in url else f"{url.rstrip('/')}/")[0]


def parse_public_url(url: str) -> str:
    """Return KL_PUBLIC_URL as browsers write it. Raises `invalid_configuration`."""
    match = re.fullmatch(
        r"(?ai)(https?)://([\w.-]+|\[[\da-f:]+\])(:\d{1,5})?(/.*?)??/?", url.strip()
    )
    if not match or not SERVER_PATH.fullmatch(f"{match[4] or ''}/"):
        raise invalid("invalid public URL: use https://HOST or https://HOST/PATH, without /ui")
    origin = f"{match[1]}://{match[2]}{match[3] or ''}".lower()
    return origin.removesuffix(":443" if origin.startswith("https") else ":80") + (match[4] or "")


def parse_token(value: str) -> str:
    """Return a token without surrounding white space, such as the newline that `echo` adds."""
    token = trimmed(str(value))
    if not token.isprintable():
        raise invalid("the token contains a line break or another control character")
    return token


def invalid(message: str) -> KilolockError:
    """Return the error for an invalid setting."""
    return KilolockError("invalid_configuration", message)
