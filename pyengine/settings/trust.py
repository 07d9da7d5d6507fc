"""Decide which servers may receive the user's token.

Anyone may have written a cloned directory, so a server that only the directory names is untrusted.
"""

from collections.abc import Mapping
from pathlib import Path
from urllib.parse import urlsplit

from pyengine.settings.values import split_state_url
from pyengine.textfile import read_text


def approved_servers() -> Path:
    """Return the file with the servers that may have the user's token, one URL per line."""
    import platformdirs

    return platformdirs.user_config_path("kilolock", appauthor=False) / "servers"


def is_vouched_for(url: str, env: Mapping[str, str]) -> bool:
    """Tell whether the user has named the server of a state URL, with `kl login` or a variable."""
    if same_server(url, env.get("TF_HTTP_ADDRESS")):
        return True
    file = approved_servers()
    return file.exists() and split_state_url(url)[0] in read_text(file).splitlines()


def same_server(one: str | None, other: str | None) -> bool:
    """Tell whether two URLs have the same scheme, host, port and path prefix."""
    try:
        return bool(one and other and _server(one) == _server(other))
    except ValueError:
        return False


def _server(url: str) -> tuple[str, str | None, int, str]:
    parts = urlsplit(url)
    port = parts.port or (443 if parts.scheme == "https" else 80)
    # The marker covers /v1/states/ and /v1/state-unlock/.
    return parts.scheme, parts.hostname, port, parts.path.partition("/v1/state")[0].rstrip("/")
