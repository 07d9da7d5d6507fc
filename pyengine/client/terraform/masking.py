"""Keep the sensitive outputs of upstream roots out of the log of a preview.

A preview plans a root on the planned outputs of the roots that it reads. `terraform_remote_state`
drops the `sensitive` mark, so Terraform prints those values like any other. kl knows them, and
replaces them with *** in the text.

Terraform may print a value in pieces, decoded from JSON, or with escapes. So each secret is split
into the parts that may appear, and each part is matched in any spelling. A value that the
configuration has transformed, as with `base64encode`, is not recognized.
"""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from decimal import Decimal
from typing import Final

_SHORTEST: Final = 6  # masking a shorter string without its quotes would also hit addresses
_WORD: Final = re.compile(r'[^\s"\\{]+')
_ATTRIBUTE_NAME: Final = re.compile(r"[a-z_]+")  # any other key of a map may be a secret itself
# Terraform escapes such a character in a quoted string, and once more for each `jsonencode`.
_ESCAPED: Final = re.compile(r"[^\w .:/+=-]")


def without_secrets(text: bytes, secrets: Iterable[object]) -> bytes:
    """Mask the strings and the long numbers of some values in Terraform's output."""
    shown = text.decode(errors="surrogateescape")
    parts = {part for secret in secrets for part in _parts(secret)}
    # The longest go first, because masking a piece would break the match of the whole.
    for part in sorted(parts, key=len, reverse=True):
        pattern = "".join(map(_any_spelling, part))
        if len(part) < _SHORTEST:
            pattern = f'(?<="){pattern}(?=")'
        shown = re.sub(pattern, "***", shown)
    return shown.encode(errors="surrogateescape")


def mask_keys(addresses: Iterable[str], secrets: Iterable[object]) -> dict[str, str]:
    """Return the masked form of each address that has a secret in an instance key."""
    keyed = [address for address in addresses if '["' in address]
    masked = without_secrets("\n".join(keyed).encode(), secrets).decode().split("\n")
    return {old: new for old, new in zip(keyed, masked, strict=False) if old != new}


def _parts(value: object) -> Iterator[str]:
    """Yield the strings by which a secret value can show in Terraform's output."""
    if isinstance(value, dict):
        for element in value.values():
            yield from _parts(element)
        yield from (key for key in value if key and not _ATTRIBUTE_NAME.fullmatch(key))
    elif isinstance(value, list):
        for element in value:
            yield from _parts(element)
    elif isinstance(value, int | float | Decimal) and len(str(value)) >= _SHORTEST:
        yield str(value)
    elif isinstance(value, str) and value:
        yield value
        # A heredoc or a diff separates the lines, and a template may use single words.
        pieces = [*map(str.strip, value.splitlines()), *_WORD.findall(value)]
        yield from (piece for piece in pieces if len(piece) >= _SHORTEST)
        with suppress(ValueError, RecursionError):  # Terraform shows such a string decoded
            yield from _parts(json.loads(value, parse_float=Decimal))


def _any_spelling(character: str) -> str:
    """Return a pattern that matches a character, however often it has been escaped."""
    if not _ESCAPED.match(character):
        return re.escape(character)
    any_escape_sequence = r"\\++(?:[uUx][0-9a-f]{2,8}|[abfnrtv])"
    after_backslashes = rf"\\*{re.escape(character)}"
    return f"(?:{any_escape_sequence}|{after_backslashes})"
