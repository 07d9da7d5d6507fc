"""State URLs: http(s)://HOST[/PATH]/v1/states/NAME[?slice=SLICE]. No error repeats a secret."""

import re
from dataclasses import dataclass
from typing import Final, Self
from urllib.parse import parse_qs, parse_qsl, quote, unquote, urlencode, urlsplit

from pyengine.errors import KilolockError

# The path under which a reverse proxy serves Kilolock.
SERVER_PATH: Final = re.compile(r"(/(?!v1/|ui/|\.)[\w.~-]+)*/", re.ASCII)
STATES_PATH: Final = "/v1/states/"
UNLOCK_PATH: Final = "/v1/state-unlock/"
# The parameter with which a Terraform names the run of `kl apply` that has started it.
RUN_PARAMETER: Final = "kl_run"
_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")


@dataclass(frozen=True, slots=True)
class StateUrl:
    """A state on a server."""

    # The server, as `server_of` returns it.
    server: str
    state: str
    # The name of a slice, or "" for the whole state.
    slice: str = ""

    @classmethod
    def read(cls, url: str) -> Self:
        """Read the URL of a state, or of a server: its state is "". Raises KilolockError."""
        state = split(url)[1]
        slices = set(parse_qs(urlsplit(url).query, keep_blank_values=True).get("slice", ()))
        if "" in slices or len(slices) > 1:
            raise KilolockError(
                "invalid_configuration",
                "?slice= in the state URL must name one slice; remove it to use the whole state",
            )
        return cls(server_of(url), state, slices.pop() if slices else "")

    @classmethod
    def parse(cls, url: object) -> Self | None:
        """Return None unless a value is the URL of the current version of a state."""
        if not isinstance(url, str):
            return None
        try:
            found = cls.read(url)
        except KilolockError:
            return None
        return found if found.state and "version" not in parse_qs(urlsplit(url).query) else None

    @classmethod
    def of_lock(cls, url: object) -> Self | None:
        """Return the state and slice of a `lock_address` or `unlock_address`."""
        plain = str(url).replace(UNLOCK_PATH, STATES_PATH)
        return cls.parse(re.sub(r"/lock(?=\?|\Z)", "", plain))

    @property
    def environment(self) -> str:
        """Return the prefix of the state name that selects an environment, or ""."""
        return environment_prefix(self.state)

    def overlaps(self, other: "StateUrl") -> bool:
        """Return whether two URLs name the same state or slice, or a whole state and its slice."""
        return (self.server, self.state) == (other.server, other.state) and (
            self.slice == other.slice or not (self.slice and other.slice)
        )

    def __str__(self) -> str:
        return name_with_slice(self.state, self.slice)


def environment_prefix(state: str) -> str:
    """Return the prefix ws_.../env_.../ of a state's name, or "" in the default environment."""
    found = re.match(r"ws_[^/]+/env_[^/]+/", state)
    return found[0] if found else ""


def environment_of(state: str) -> str:
    """Return a state's environment as functions take it: ws_.../env_..., or "" for the default."""
    return environment_prefix(state).removesuffix("/")


def name_with_slice(state: str, slice_name: str | None) -> str:
    """Return a state and its slice, if any, as messages and listings show them."""
    return f"{state}?slice={slice_name}" if slice_name else state


def split(url: str) -> tuple[str, str]:
    """Return the server as it is written, with any login, and the name of the state.

    The URL of a server is allowed if its path is empty or ends with /. The name is then empty.
    """
    try:
        parts = urlsplit(url)
        _ = parts.port  # raises if it is invalid
    except ValueError:
        raise _invalid(url) from None  # its message repeats the URL
    name = escaped_name(url)
    is_server = SERVER_PATH.fullmatch(parts.path or "/")
    if parts.scheme not in ("http", "https") or not parts.netloc or not (name or is_server):
        raise _invalid(url)
    path = parts.path.partition(STATES_PATH)[0] if name else parts.path.rstrip("/")
    return f"{parts.scheme}://{parts.netloc}{path}", unquote(name)


def shown_server(url: str) -> str:
    """Return the server as it is written, without its login. Raises KilolockError."""
    scheme, _, rest = split(url)[0].partition("://")
    return f"{scheme}://{rest.rpartition('@')[2]}"  # a password may have an unescaped slash


def escaped_name(url: str) -> str:
    """Return the name of the state as the URL spells it, or "". Raises KilolockError, ValueError.

    Terraform takes a stray space for a part of the name, and finds an empty state.
    """
    name = urlsplit(url).path.partition(STATES_PATH)[2]
    ends = url[:1] + url[-1:] + name[:1] + name[-1:]
    if _CONTROL.search(url) or " " in ends or not ends.isprintable():
        raise _invalid(
            url,
            "remove the white space or control character; if the state's name starts or ends with"
            " a space, write it as %20",
        )
    return name


def server_of(url: str) -> str:
    """Return SCHEME://HOST:PORT[/PATH] of any backend address, to compare. Raises ValueError."""
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "https" else 80)
    # The marker covers /v1/states/ and /v1/state-unlock/.
    path = parts.path.partition("/v1/state")[0].rstrip("/")
    return f"{parts.scheme}://{parts.hostname}:{port}{path}"


def state_path(state: str) -> str:
    """Return the path of a state on its server."""
    # "." and ".." would lead to another state: they are resolved before the request is sent.
    parts = (
        part.replace(".", "%2E") if part in (".", "..") else part
        for part in quote(state, safe="/@").split("/")
    )
    return STATES_PATH + "/".join(parts)


def names_state(url: str) -> bool:
    """Return whether a URL is meant for a state in Kilolock, even if it is invalid."""
    return STATES_PATH in url


def on_server(url: str, server: str) -> str:
    """Return the URL of a state with another spelling of its server, and both queries."""
    base, _, query = server.partition("?")
    joined = base.rstrip("/") + url[url.index(STATES_PATH) :]
    if query:
        joined += ("&" if "?" in url else "?") + query
    return joined


def lock_address(url: str, model: str) -> str:
    """Return a state's lock address in the form of another, which suits the backend's methods."""
    if UNLOCK_PATH in model:
        return url.replace(STATES_PATH, UNLOCK_PATH, 1)
    path, mark, query = url.partition("?")
    return f"{path}/lock{mark}{query}" if model.partition("?")[0].endswith("/lock") else url


def with_slice(url: str, name: str) -> str:
    """Return a backend address for a slice. Proxies may need the other parameters."""
    return with_parameter(url, "slice", name)


def with_parameter(url: str, name: str, value: str) -> str:
    """Return a backend address with one parameter added or replaced."""
    parts = urlsplit(url)
    others = [parameter for parameter in parse_qsl(parts.query) if parameter[0] != name]
    return parts._replace(query=urlencode([*others, (name, value)])).geturl()


def _invalid(url: str, advice: str = "use http(s)://HOST/v1/states/NAME") -> KilolockError:
    shown = url.rpartition("@")[2].partition("?")[0]  # the rest may have a password
    return KilolockError("invalid_configuration", f"invalid state URL {shown!r}: {advice}")
