"""Decode the text files that users save: UTF-8, or UTF-16 and UTF-32 as Windows writes them."""

import json
from pathlib import Path
from typing import BinaryIO

from pyengine.errors import KilolockError


def read_text(path: Path, *, code: str = "invalid_configuration") -> str:
    """Read and decode a file. OSError is left to the caller."""
    return decode(path.read_bytes(), str(path), code=code)


def read_stream(file: BinaryIO, *, code: str) -> str:
    """Read and decode an open file, or standard input."""
    return decode(file.read(), getattr(file, "name", "standard input"), code=code)


def decode(data: bytes, name: str, *, code: str = "invalid_configuration") -> str:
    """Return the text of the file `name`, without its byte order mark. Line endings are kept.

    Raises a KilolockError with `code` that names the cause. Legacy code pages are refused: a
    wrong guess would silently change values.
    """
    try:
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as exc:
        line = exc.object[: exc.start].decode(exc.encoding).count("\n") + 1
        problem = f"{name} is not {exc.encoding.upper()} (line {line})"
        raise KilolockError(code, f"{problem}; use a text file that is saved as UTF-8") from None


def decode_leniently(data: bytes) -> str:
    """Return the text of a Terraform file, whose comments may be in any code page."""
    return data.decode(json.detect_encoding(data), "replace")
