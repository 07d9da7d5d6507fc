"""Keep the values in a review file that must not show them.

Without -values, the file has the same masked values and digests as with that flag, but encrypted
with the root's key. So one set of rules bounds every apply, and -values only decides what is shown.
"""

import base64
import os
from decimal import Decimal
from typing import TYPE_CHECKING, Final

import msgspec

from pyengine.client.planning.values.diff import ChangeValues
from pyengine.client.roots.reviewing.digests import keyed_hash
from pyengine.client.text import encode_json

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

_NONCE_BYTES: Final = 12
_decode: Final = msgspec.json.Decoder(list[ChangeValues], float_hook=Decimal).decode


def seal(values: list[ChangeValues], key: bytes) -> str:
    """Return the values as text that reveals only their total length."""
    nonce = os.urandom(_NONCE_BYTES)
    return base64.b64encode(nonce + _cipher(key).encrypt(nonce, encode_json(values), None)).decode()


def unseal(text: str, key: bytes) -> list[ChangeValues]:
    """Return the values that `seal` has encrypted with this key."""
    sealed = base64.b64decode(text)
    return _decode(_cipher(key).decrypt(sealed[:_NONCE_BYTES], sealed[_NONCE_BYTES:], None))


def _cipher(key: bytes) -> "AESGCM":
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    return AESGCM(bytes.fromhex(keyed_hash(key, "values")))
