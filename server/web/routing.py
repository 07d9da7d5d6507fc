"""Turn a view, a function that queries and names a template, into a request handler."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final
from urllib.parse import parse_qs

from sanic import HTTPResponse, Request

from pyengine.errors import KilolockError
from server.bodies import read_body
from server.readers import ReaderPool
from server.web.compression import compressed
from server.web.download import Download, send_download
from server.web.reader import Reader, with_reader
from server.web.rendering import render

_FORM_BYTES: Final = 1 << 20
# Every page shows this, so it must not grow with the number of states.
_HEADER: Final = """
    select caller.*, (
        select case when count(*) > 99 then '99+' else nullif(count(*), 0)::text end
        from (select from kl.drift where drift_kind in ('changed', 'deleted') limit 100) as d
    ) as drift_count
    from kl.describe_caller() as caller
"""
_CALLER: Final = "select caller.*, null as drift_count from kl.describe_caller() as caller"
# Without state:view, SQL views are merely empty. In that case the function raises the error.
_REQUIRE_VIEW: Final = "select from kl.list_states() where not exists (select from kl.states)"

Arguments = dict[str, str]
# A view returns the name of a template and its variables.
Page = tuple[str, dict[str, Any]]
# A view can defer slow work that needs no Reader until after the transaction.
DeferredPage = Callable[[], Awaitable[Page]]
Result = Page | DeferredPage | Download
View = Callable[[Reader, Arguments], Awaitable[Result]]


def route(view: View) -> Callable[[Request], Coroutine[Any, Any, HTTPResponse | None]]:
    """Return the handler of a view."""

    async def handle(request: Request) -> HTTPResponse | None:
        readers: ReaderPool = request.app.ctx.readers
        arguments = await read_arguments(request)
        response = await readers.run(_respond(readers, view, request, arguments))
        if isinstance(response, Download):  # only the server's event loop may send
            await send_download(request, response)
            return None
        return response

    return handle


async def _respond(
    readers: ReaderPool, view: View, request: Request, arguments: Arguments
) -> HTTPResponse | Download:
    async def read(reader: Reader) -> tuple[Result, Any]:
        if state is None:  # otherwise the view checks the permission for that state
            await reader.rows(_REQUIRE_VIEW)
        return await view(reader, arguments), await reader.row(_HEADER)

    state = arguments.get("state") or arguments.get("name") or None
    try:
        page, request.ctx.header = await with_reader(readers, request, state, read)
    except KilolockError as exc:
        if exc.http_status in (400, 403, 404):  # the error page names the user, too
            request.ctx.header = await with_reader(
                readers, request, None, lambda reader: reader.row(_CALLER)
            )
        raise
    if isinstance(page, Download):
        return page
    template, values = await page() if callable(page) else page
    return await compressed(request, render(request, template, **values))


async def read_arguments(request: Request) -> Arguments:
    """Return the parameters of the URL, or the fields of a form."""
    given: dict[str, list[str]] = request.args
    if request.method == "POST":
        body = await read_body(request, _FORM_BYTES)
        given = parse_qs(body.decode(errors="replace"))
    return {key: values[0].replace("\0", "") for key, values in given.items()}
