"""Decide which servers may receive the user's token.

Anyone may have written a cloned directory, so a server that only the directory names is untrusted.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

from pyengine.settings.state_url import server_of, split
from pyengine.text.textfile import read_text


def approved_servers() -> Path:
    """Return the file with the servers that may receive the user's token, one URL per line."""
    import platformdirs

    return platformdirs.user_config_path("kilolock", appauthor=False) / "servers"


def approve(server: str) -> None:
    """Allow a server to receive the user's token from now on."""
    file = approved_servers()
    known = read_text(file).splitlines() if file.exists() else []
    if server not in known:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("\n".join([*known, server, ""]), "utf-8")


def save_token(server: str, token: str) -> None:
    """Keep the token of a sign-in in a file that only the user can read."""
    file = _token_file(server)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    file.touch(mode=0o600)
    file.write_text(token, "utf-8")


def forget(server: str) -> bool:
    """Remove a server's token and its approval. Return whether it had either."""
    token_file, file = _token_file(server), approved_servers()
    had_token = token_file.exists()
    token_file.unlink(missing_ok=True)
    known = read_text(file).splitlines() if file.exists() else []
    others = [line for line in known if not same_server(line, server)]
    if others != known:
        file.write_text("\n".join([*others, ""]), "utf-8")
    return had_token or others != known


def saved_token(url: str | None) -> str | None:
    """Return the token of the last sign-in at the server of a URL."""
    with suppress(OSError, ValueError):
        if url and (file := _token_file(url)).exists():
            return read_text(file).strip() or None
    return None


def sign_in_settings(
    url: str | None, backend: Mapping[str, Any], env: Mapping[str, str] = os.environ
) -> dict[str, Any]:
    """Return the settings that use the last sign-in at the server of a state URL, if any."""
    token = saved_token(url)
    if not token:
        return {}
    return {"token": token, "token_is_trusted": locks_on_server(url, backend, env)}


def locks_on_server(
    url: str | None, backend: Mapping[str, Any], env: Mapping[str, str] = os.environ
) -> bool:
    """Return whether the lock addresses, which also get the password, are on a URL's server."""
    for name in ("lock_address", "unlock_address"):
        address = backend.get(name) or env.get(f"TF_HTTP_{name.upper()}") or url
        if not same_server(url, address):
            return False
    return True


def _token_file(url: str) -> Path:
    return approved_servers().with_name("tokens") / quote(server_of(url).replace("://", "-", 1), "")


def is_vouched_for(url: str, env: Mapping[str, str]) -> bool:
    """Return whether the user named the server of a state URL, with `kl login` or a variable."""
    if same_server(url, env.get("TF_HTTP_ADDRESS")):
        return True
    file = approved_servers()
    return file.exists() and split(url)[0] in read_text(file).splitlines()


def same_server(one: str | None, other: str | None) -> bool:
    """Return whether two URLs have the same scheme, host, port and path prefix."""
    try:
        return bool(one and other and server_of(one) == server_of(other))
    except ValueError:
        return False
