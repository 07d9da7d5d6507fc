"""Proof Key for Code Exchange (RFC 7636), for the web UI and `kl login`."""

import base64
import hashlib


def challenge_of(verifier: str) -> str:
    """Return the S256 challenge of a code verifier."""
    digest = hashlib.sha256(verifier.encode()).digest()
    return base64.urlsafe_b64encode(digest).decode().rstrip("=")
