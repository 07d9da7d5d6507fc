"""Handle JSON as text, so that numbers and escapes stay as Terraform wrote them."""

import json
import re
import secrets
from contextlib import suppress
from decimal import Decimal
from typing import Final

import msgspec
from msgspec import Raw

from pyengine.errors import KilolockError

encode = msgspec.json.Encoder().encode
split_object = msgspec.json.Decoder(dict[str, Raw]).decode
split_array = msgspec.json.Decoder(list[Raw]).decode
_ESCAPES: Final = re.compile(
    rb"\\\\|\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\u([dD][89a-fA-F][0-9a-fA-F]{2})"
)
_CHARACTERS: Final = re.compile(
    r"\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[0-9a-fA-F]{4}|\\.|[$%]\{|.", re.DOTALL
)
# msgspec refuses half a surrogate pair. So this replaces its \u until the document is split.
PLACEHOLDER: Final = b"@" + secrets.token_hex(12).encode()


def read_key(key: bytes) -> bytes:
    """Return an instance key as a string or an integer. Terraform drops a number's fraction."""
    if key[:1] == b'"' or key.lstrip(b"-").isdigit():
        return key
    with suppress(ArithmeticError):
        number = Decimal(key.decode())
        if abs(number) < 1 << 63:
            return b"%d" % int(number)
    raise invalid(f"invalid index_key {key.decode()[:40]}")


def print_key(key: bytes) -> str:
    """Print a result of `read_key` as Terraform does."""
    if key[:1] != b'"':
        return f"[{key.decode()}]"
    text = key.decode()
    if text.isascii() and text.isprintable() and "\\" not in text and "{" not in text:
        return f"[{text}]"
    return '["' + "".join(map(_print_character, _CHARACTERS.findall(text[1:-1]))) + '"]'


def _print_character(text: str) -> str:
    if text in ("${", "%{"):
        return text[0] + text
    if text in (r"\b", r"\f", r"\/"):
        return {r"\b": r"\u0008", r"\f": r"\u000c", r"\/": "/"}[text]
    if text.startswith(r"\u") and (character := json.loads(f'"{text}"')).isprintable():
        return json.dumps(character, ensure_ascii=False)[1:-1]
    if len(text) == 1 and not text.isprintable():
        return f"\\u{ord(text):04x}" if ord(text) < 65536 else f"\\U{ord(text):08x}"
    return text


def compact(text: bytes) -> bytes:
    """Remove white space, and replace half surrogate pairs by placeholders."""
    try:
        return msgspec.json.format(text, indent=-1)
    except msgspec.DecodeError:
        replaced = _ESCAPES.sub(
            lambda found: PLACEHOLDER + found[1] if found[1] else found[0], text
        )
        if replaced == text:
            raise
        return msgspec.json.format(replaced, indent=-1)


def restore(text: bytes) -> bytes:
    """Put back the half surrogate pairs that `compact` replaced."""
    return text.replace(PLACEHOLDER, rb"\u")


def invalid(message: str, **details: str) -> KilolockError:
    """Return the error for text that Terraform could not read back."""
    return KilolockError("invalid_request", message, details)
