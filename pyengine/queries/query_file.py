"""The JSON of a query's complete result, in a form that is written and read in constant memory.

It is one ordinary JSON object, with each row on a line of its own:

    {"columns":[{"name":"n","type":"integer"}],"rows":[
    [1],
    [2]
    ],"row_count":2,"truncated":false}

A result goes to a temporary file before its first byte is sent or printed. So an error in the last
row is still an error, and never the end of a shorter result. A slow reader holds no transaction.
"""

import tempfile
import weakref
from collections.abc import Callable, Iterator
from typing import IO, Final

import msgspec
from msgspec import Struct

_MEMORY_BYTES: Final = 1 << 20
_ROWS_START: Final = b',"rows":['
_ROW: Final = msgspec.json.Decoder(list[msgspec.Raw])


class Column(Struct, frozen=True):
    """A column of a result, with the name of its type in PostgreSQL."""

    name: str
    type: str


class Answer(Struct, frozen=True, omit_defaults=True):
    """The result of a query. Each row is a JSON array, in which numbers keep every digit."""

    columns: list[Column]
    rows: list[msgspec.Raw]
    row_count: int
    # Only a preview can lack rows.
    truncated: bool
    # Why the result may be partial: hidden states, and what functions of schema kl have left out.
    warnings: list[str] = []
    # At least one of the warnings means that the result may be wrong.
    incomplete: bool = False


class QueryFile:
    """A temporary file for one result. A small result stays in memory."""

    def __init__(self, on_close: Callable[[], None] = lambda: None) -> None:
        """`on_close` runs once, even if a cancelled request drops the result without closing it."""
        self._report_close = weakref.finalize(self, on_close)
        self.file: IO[bytes] = tempfile.SpooledTemporaryFile(_MEMORY_BYTES)  # noqa: SIM115 - see close
        self._separator = b"\n"

    def close(self) -> None:
        """Delete the file."""
        try:
            self.file.close()
        finally:
            self._report_close()

    def write_start(self, columns: list[Column]) -> None:
        """Write what precedes the rows."""
        self.file.write(b'{"columns":' + msgspec.json.encode(columns) + _ROWS_START)

    def write_row(self, row: bytes) -> None:
        """Write a JSON array that has no line break."""
        self.file.write(self._separator + row)
        self._separator = b",\n"

    def write_end(self, answer: Answer) -> None:
        """Write the fields that follow the rows."""
        fields = msgspec.to_builtins(answer)
        del fields["columns"], fields["rows"]
        self.file.write(b"\n]," + msgspec.json.encode(fields).removeprefix(b"{"))

    def read_summary(self) -> Answer:
        """Return the result without its rows."""
        self.file.seek(0)
        outer = b"".join(line for line in self.file if not line.startswith(b"["))
        return msgspec.json.decode(outer, type=Answer)

    def read_rows(self) -> Iterator[bytes]:
        """Yield each row."""
        self.file.seek(0)
        return (line.rstrip(b",\n") for line in self.file if line.startswith(b"["))


def cells_of(row: bytes | msgspec.Raw) -> list[str | None]:
    """Return the values of a row as text, for a table or for CSV."""
    return [_plain(value) for value in _ROW.decode(row)]


def _plain(value: msgspec.Raw) -> str | None:
    """Return a string without its quotes, null as None, and other JSON as it is."""
    text = bytes(value)
    if text == b"null":
        return None
    return msgspec.json.decode(text, type=str) if text.startswith(b'"') else text.decode()
