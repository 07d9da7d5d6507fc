"""The server's log: a line for each request and each error. It never has a value of a state."""

import logging
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, Literal
from urllib.parse import quote
from uuid import uuid4

import msgspec
from sanic import HTTPResponse, Request
from sanic.exceptions import ServerError

from server.auth import CALLBACK, EXCHANGE, is_public

_ACCESS: Final = logging.getLogger("kilolock.access")
_HEADER: Final = "X-Request-Id"
_REQUEST_ID: Final = re.compile(r"[\w.:/+=-]{1,128}", re.ASCII)
# Monitoring and the web UI poll these every few seconds.
_POLLED: Final = ("/metrics", "/ui/held")
_MAX_NAME: Final = 2048  # longer than the name of any state


class _StateArguments(msgspec.Struct):
    """The arguments that name states. They have any type, because PostgreSQL reads 7 as "7"."""

    state: object = None
    to_state: object = None
    states: object = None


def configure(log_format: Literal["text", "json"]) -> None:
    """Write to standard error, as text for people or as one JSON object a line."""
    handler = logging.StreamHandler()
    handler.setFormatter(
        _JsonLines() if log_format == "json" else logging.Formatter("%(asctime)s %(message)s")
    )
    logging.basicConfig(handlers=[handler])
    logging.getLogger("kilolock").setLevel(logging.INFO)


def begin(request: Request) -> None:
    """Give a request an ID: the reverse proxy's, or a new one."""
    given = request.headers.get(_HEADER, "")
    request.ctx.id = given if _REQUEST_ID.fullmatch(given) else uuid4().hex
    request.ctx.began = time.monotonic()


def name_states(request: Request, arguments: bytes | Mapping[str, object]) -> None:
    """Add the states in the arguments of a function to the line of a request.

    The path of such a request does not show whose secrets it has read. Arguments that cannot be
    decoded have no effect here, so a route that returns secrets must refuse those.
    """
    try:
        if isinstance(arguments, bytes):
            given = msgspec.json.decode(arguments, type=_StateArguments)
        else:
            given = msgspec.convert(arguments, _StateArguments)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return
    several = given.states if isinstance(given.states, list) else [given.states]
    names = [name for name in (given.state, given.to_state, *several) if name is not None]
    request.ctx.states = list(dict.fromkeys(str(name)[:_MAX_NAME] for name in names))


def end(request: Request, response: HTTPResponse) -> None:
    """Log the caller and the request, so that stolen and guessed tokens can be traced."""
    if not hasattr(request.ctx, "id"):
        return  # the request was not valid HTTP
    response.headers[_HEADER] = request.ctx.id
    is_routine = is_public(request) and request.path not in (EXCHANGE, CALLBACK)
    if is_routine or (request.path in _POLLED and response.status == 200):
        return
    fields = {
        "address": request.ip,
        "principal": getattr(request.ctx, "principal", "-"),
        "method": request.method,
        "path": request.path,
        "status": response.status,
        "seconds": round(time.monotonic() - request.ctx.began, 4),
    }
    line = "%(address)s %(principal)s %(method)s %(path)s %(status)s"
    if states := getattr(request.ctx, "states", None):
        # Encoded as in a path, so that a name cannot forge a line.
        fields["state"] = ",".join(quote(name, errors="replace") for name in states)
        line += " state=%(state)s"
    _ACCESS.info(line, fields)


class _JsonLines(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, object] = {
            "time": self.formatTime(record, "%Y-%m-%dT%H:%M:%S%z"),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        with suppress(ServerError, AttributeError):  # not in a request
            line["request_id"] = Request.get_current().ctx.id
        if isinstance(record.args, Mapping):
            line |= record.args
        return msgspec.json.encode(line).decode()
