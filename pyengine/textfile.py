"""Decode the text files that users save: UTF-8, or UTF-16 and UTF-32 as Windows writes them."""

import codecs
from pathlib import Path
from typing import BinaryIO, Final

from pyengine.errors import KilolockError

# The mark of UTF-32LE begins with the mark of UTF-16LE, so it is tested first.
_MARKS: Final = (
    (codecs.BOM_UTF8, "UTF-8"),
    (codecs.BOM_UTF32_LE, "UTF-32LE"),
    (codecs.BOM_UTF32_BE, "UTF-32BE"),
    (codecs.BOM_UTF16_LE, "UTF-16LE"),
    (codecs.BOM_UTF16_BE, "UTF-16BE"),
)
_BINARY: Final = (
    (b"PK\x03\x04", "a zip archive, such as a saved plan"),
    (b"\x1f\x8b", "a gzip archive"),
    (b"PGDMP", "a PostgreSQL dump"),
)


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
    for magic, kind in _BINARY:
        if data.startswith(magic):
            raise KilolockError(code, f"{name} is not a text file: it is {kind}")
    mark, encoding = _detect(data)
    data = data.removeprefix(mark)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as exc:
        line = data[: exc.start].decode(encoding).count("\n") + 1
        message = f"{name} is not {encoding} (line {line}); save the file as UTF-8"
        raise KilolockError(code, message) from None


def decode_leniently(data: bytes) -> str:
    """Return the text of a Terraform file, whose comments may be in any code page."""
    try:
        return decode(data, "")
    except KilolockError:
        return data.decode(errors="replace")


def _detect(data: bytes) -> tuple[bytes, str]:
    """Return the byte order mark, which may be empty, and the encoding."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return mark, encoding
    # JSON, HCL, TOML and SQL begin with an ASCII character, which has one NUL byte in UTF-16.
    if len(data) > 1 and data[:2].count(0) == 1:
        return b"", "UTF-16BE" if data[0] == 0 else "UTF-16LE"
    return b"", "UTF-8"
