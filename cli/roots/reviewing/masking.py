"""Keep secrets out of a preview's log: `terraform_remote_state` drops the `sensitive` mark."""

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from decimal import Decimal
from typing import Final

# Terraform prints these parts of a string as they are, also in a heredoc or in `jsonencode`.
_WORD: Final = re.compile(r'[^\s"\\{]{6,}')


def without_secrets(text: bytes, secrets: Iterable[object]) -> bytes:
    """Mask the strings and the long numbers of some values in Terraform's output."""
    parts = {part for secret in secrets for part in _parts(secret)}
    for part in sorted(parts, key=len, reverse=True):
        mask = b'"***"' if part.startswith('"') else b"***"
        text = text.replace(part.encode(errors="replace"), mask)
    return text


def _parts(value: object) -> Iterator[str]:
    if isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _parts(inner)
    elif isinstance(value, int | float | Decimal):
        yield from _WORD.findall(str(value))
    elif isinstance(value, str) and value:
        # Masking a short string everywhere would also hit addresses, so it needs its quotes.
        yield json.dumps(value, ensure_ascii=False)
        yield from _WORD.findall(value)
        yield from (line for line in map(str.strip, value.splitlines()) if len(line) >= 6)
        with suppress(ValueError, RecursionError):  # Terraform shows such a string decoded
            yield from _parts(json.loads(value, parse_float=Decimal))
