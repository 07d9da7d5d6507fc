"""Keep planned secrets out of the log: `terraform_remote_state` drops the `sensitive` mark."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from cli.roots.outcome import Output

# Terraform prints these parts of a string as they are, also in a heredoc or in `jsonencode`.
_PART: Final = re.compile(r'[^\s"\\{]{6,}')


def without_secrets(text: bytes, outputs: Iterable[Output | None]) -> bytes:
    """Mask the strings of the sensitive outputs in Terraform's output."""
    parts = {part for each in outputs if each and each.is_sensitive for part in _parts(each.typed)}
    for part in sorted(parts, key=len, reverse=True):
        text = text.replace(part.encode(), b"***")
    return text


def _parts(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield from _PART.findall(value)
    elif isinstance(value, dict | list):
        for inner in value.values() if isinstance(value, dict) else value:
            yield from _parts(inner)
