"""Remember when a sign-in expires, for the times when the server cannot be asked.

The token's own file has only the token, and may be replaced without this record. So a record counts
only for the token whose hash it has.
"""

import hashlib
from datetime import UTC, datetime
from pathlib import Path

from pyengine.settings import trust
from pyengine.settings.state_url import server_of


def remember(server: str, token: str, expires_at: str) -> None:
    """Replace the record of a server. `expires_at` is in ISO 8601, with a time zone."""
    file = _file(server)
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    file.write_text(f"{_hash(token)} {expires_at}\n", "utf-8")


def forget(server: str) -> None:
    """Remove the record of a server."""
    _file(server).unlink(missing_ok=True)


def has_passed(server: str, token: str) -> bool:
    """Return whether a token is known to have expired."""
    try:
        token_hash, expires_at = _file(server).read_text("utf-8").split()
        expiry = datetime.fromisoformat(expires_at).astimezone(UTC)
    except (OSError, ValueError):
        return False
    return token_hash == _hash(token) and expiry <= datetime.now(UTC)


def _file(server: str) -> Path:
    return trust.approved_servers().with_name("expiry") / _hash(server_of(server))


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
