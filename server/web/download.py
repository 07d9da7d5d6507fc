"""Send the complete result of a query to the browser as CSV, in constant memory."""

import asyncio
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import closing
from itertools import islice
from typing import Final, NamedTuple

from sanic import Request

from pyengine.queries.query_file import QueryFile, cells_of
from pyengine.text import csv_fields
from server.bodies import send_document
from server.web.static_files import HEADERS

_BLOCK_ROWS: Final = 500


class Download(NamedTuple):
    """A result that the browser saves under a file name. Sending it closes its file."""

    name: str
    headings: Iterable[str]
    result: QueryFile


async def send_download(request: Request, download: Download) -> None:
    """Stream the rows, formatted as kl query -format csv does."""
    headers = {
        "Cache-Control": "no-store",
        "Content-Disposition": f'attachment; filename="{download.name}"',
    }
    with closing(download.result):
        await send_document(
            request,
            _blocks(download),
            "text/csv; charset=utf-8",
            headers | HEADERS,
            may_stall=False,
        )


async def _blocks(download: Download) -> AsyncGenerator[bytes, None]:
    yield _line(download.headings).encode()
    rows = download.result.read_rows()
    # The event loop also serves Terraform, so it must not format a million rows.
    while block := await asyncio.to_thread(_next_block, rows):
        yield block


def _next_block(rows: Iterator[bytes]) -> bytes:
    return "".join(_line(cells_of(row)) for row in islice(rows, _BLOCK_ROWS)).encode()


def _line(cells: Iterable[str | None]) -> str:
    fields = (
        "" if text is None else csv_fields.quoted(csv_fields.without_formula(text))
        for text in cells
    )
    return ",".join(fields) + "\n"
