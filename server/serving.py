"""Run the server: find or start its database, listen, and stop without aborting requests."""

import asyncio
import logging
import os
import resource
import signal
import socket
import ssl
import sys
from collections.abc import Coroutine
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlsplit

import click
from sanic import Sanic
from sanic.server import AsyncioServer

from pyengine import db, install
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings import Settings, is_loopback
from server import logs
from server.sql_port import open_sql_port

T = TypeVar("T")

_DRAIN_SECONDS = 25  # Kubernetes kills after 30
_BACKLOG = 1024
_OPEN_FILES = 65536
_HANDSHAKE_SECONDS = 10
_WITHOUT_OWNERS = (
    "this system does not tell which user owns a connection, so the server will refuse every"
    " client; use --auth database and a token, or add --insecure-open to accept all users"
)
_MIGRATE = "kld migrate"
_PRIVILEGES = """
    select
        to_regnamespace('kl') is not null, pg_has_role(to_regrole('kl_server'), 'usage') is true,
        quote_ident(current_user)
"""


class _StoppedError(Exception):
    """A signal came before the server was ready."""


def run(settings: Settings, *, insecure_open: bool) -> None:
    """Serve until SIGINT or SIGTERM."""
    logs.configure(settings.log_format)
    with asyncio.Runner(loop_factory=_loop_factory()) as runner:
        runner.run(_serve(settings, insecure_open=insecure_open))


async def _serve(settings: Settings, *, insecure_open: bool) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    tls = _tls(settings)
    loop.add_signal_handler(signal.SIGHUP, _reload, tls, settings)
    if settings.query_url and not settings.embedded:
        _ = settings.query_conninfo  # raises now if it is invalid, before a database is created
    if settings.sql_port is not None and not (settings.embedded and settings.sql_password):
        raise KilolockError(
            "invalid_configuration",
            "--sql-port works only with the embedded database, and needs a password in"
            " KL_SQL_PASSWORD",
        )
    listener = _bind(settings, insecure_open=insecure_open)
    try:
        async with AsyncExitStack() as stack:
            stack.callback(listener.close)
            data_dir = settings.data_dir if settings.embedded else None
            settings = await _unless(stop, _database(settings, stack))
            if settings.sql_port is not None:
                port = await open_sql_port(
                    settings.sql_port, settings.sql_password or "", settings.query_url or ""
                )
                stack.callback(port.close)
            await _run_app(settings, listener, tls, stop, data_dir, insecure_open=insecure_open)
    except _StoppedError:
        return


async def _database(settings: Settings, stack: AsyncExitStack) -> Settings:
    """Return the settings with a database that has the schema of this release."""
    if not settings.embedded:
        await _check_external(settings.database_conninfo)
        return settings
    server = await stack.enter_async_context(install.installed(settings.data_dir))
    stack.callback(asyncio.create_task(server.keep_running()).cancel)
    return replace(
        settings,
        database_url=server.conninfo("kl_server"),
        query_url=server.conninfo("kl_query"),
        sources={},
    )


async def _check_external(conninfo: str) -> None:
    """Upgrade the database, or wait until an administrator has done it."""
    async with await db.connect(conninfo, stateless=True) as conn:
        last_step = None
        while step := await _missing_step(conn):
            if step == last_step:
                await asyncio.sleep(1)
            elif step != _MIGRATE or not await _try_to_migrate(conninfo):
                click.echo(f"kilolock: waiting until an administrator has run: {step}", err=True)
            last_step = step
        if await db.fetch_value(conn, "select current_setting('is_superuser')") == "on":
            click.echo(
                "kilolock: warning: the database URL names a superuser; give the server a role"
                " that is a member of kl_server only",
                err=True,
            )


async def _try_to_migrate(conninfo: str) -> bool:
    """Install the schema of this release. Return False if this role lacks the privileges."""
    try:
        outcome = await install.migrate(conninfo)
    except KilolockError as exc:
        if exc.code != "not_permitted_to_install":
            raise
        return False
    for warning in outcome.warnings:
        click.echo(f"kilolock: warning: {warning}", err=True)
    return True


async def _missing_step(conn: db.Connection) -> str | None:
    """Return the command or statement that must be run before this role can serve."""
    with db.translated():
        is_installed, may_use, role = await db.fetch_one(conn, _PRIVILEGES)
    if is_installed and not may_use:
        return f"grant kl_server to {role}"
    return _MIGRATE if await install.status(conn) in ("absent", "older") else None


def _bind(settings: Settings, *, insecure_open: bool) -> socket.socket:
    host, port = settings.listen
    if not is_loopback(host) and settings.auth == "open" and not insecure_open:
        raise KilolockError(
            "invalid_configuration",
            f"{settings.listen_addr} can be reached from other machines, and requests need no"
            " token; use --auth database, listen on 127.0.0.1, or add --insecure-open",
        )
    public_host = urlsplit(settings.public_url or "").hostname or "localhost"
    if not is_loopback(public_host) and settings.auth == "open" and not insecure_open:
        raise KilolockError(
            "invalid_configuration",
            f"requests to {settings.public_url} would need no token; use --auth database, or add"
            " --insecure-open",
        )
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(
            host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        listener = socket.socket(family, kind, protocol)
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(address)
        except OSError:
            listener.close()
            raise
    except OSError as exc:
        raise KilolockError(
            "invalid_configuration",
            f"cannot listen on {settings.listen_addr}: {exc.strerror}; choose another --listen",
            exit_code=EXIT_FAILED,  # most often another process listens there
        ) from exc
    listener.setblocking(False)
    return listener


async def _run_app(
    settings: Settings,
    listener: socket.socket,
    tls: ssl.SSLContext | None,
    stop: asyncio.Event,
    data_dir: Path | None,
    *,
    insecure_open: bool,
) -> None:
    from server.app import create_app
    from server.connections import Connection
    from server.peers import can_find_owners, refuse_other_users

    # server/connections.py bounds connections only after their TLS handshake.
    _allow_open_files(_OPEN_FILES)
    handshake = {"ssl_handshake_timeout": _HANDSHAKE_SECONDS} if tls else {}
    os.environ["SANIC_IGNORE_PRODUCTION_WARNING"] = "1"
    app: Sanic[Any, Any] = create_app(settings, data_dir)
    if settings.auth == "open" and not insecure_open:
        app.register_middleware(refuse_other_users, "request")
        if not can_find_owners(listener.getsockname()[0]):
            click.echo(f"kilolock: warning: {_WITHOUT_OWNERS}", err=True)
    server = await app.create_server(
        sock=listener,
        protocol=Connection,
        access_log=False,
        backlog=_BACKLOG,
        ssl=tls,
        asyncio_server_kwargs={"start_serving": False, **handshake},
    )
    assert server is not None
    await server.startup()
    await server.before_start()
    try:
        await server.start_serving()
        await server.after_start()
        url = _url(listener, secure=settings.tls_cert is not None)
        click.echo(f"kilolock: listening on {url}")
        here = url.replace("//0.0.0.0:", "//localhost:").replace("//[::]:", "//localhost:")
        click.echo(f"kilolock: open {settings.public_url or here}/ui in a browser")
        place = f"the directory {data_dir}" if data_dir else "the configured PostgreSQL database"
        click.echo(f"kilolock: the states are in {place}")
        sys.stdout.flush()
        await stop.wait()
        await server.before_stop()
        await _drain(server)
    finally:
        await server.after_stop()


def _allow_open_files(number: int) -> None:
    """Raise our limit of open files, which is often 1024, as far as the system allows."""
    limit, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most != resource.RLIM_INFINITY:
        number = min(number, most)
    if limit < number:
        resource.setrlimit(resource.RLIMIT_NOFILE, (number, most))


async def _drain(server: AsyncioServer) -> None:
    """Accept no more connections, and wait some seconds for running requests."""
    listening: Any = server.server  # declared None, set when awaited
    listening.close()
    for _ in range(_DRAIN_SECONDS * 20):
        for connection in tuple(server.connections):
            connection.close_if_idle()
        if not server.connections:
            return
        await asyncio.sleep(0.05)
    for connection in tuple(server.connections):
        connection.abort()


async def _unless(stop: asyncio.Event, work: Coroutine[Any, Any, T]) -> T:
    """Await `work`, or cancel it and raise _StoppedError when the signal comes first."""
    task = asyncio.ensure_future(work)
    waiter = asyncio.ensure_future(stop.wait())
    await asyncio.wait({task, waiter}, return_when=asyncio.FIRST_COMPLETED)
    waiter.cancel()
    if not task.done():
        task.cancel()
        await asyncio.wait({task})
    if task.cancelled():
        raise _StoppedError
    return task.result()


def _tls(settings: Settings) -> ssl.SSLContext | None:
    if settings.tls_cert is None:
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    _read_certificate(context, settings)
    return context


def _read_certificate(context: ssl.SSLContext, settings: Settings) -> None:
    assert settings.tls_cert is not None
    try:
        context.load_cert_chain(settings.tls_cert, settings.tls_key)
    except (OSError, ssl.SSLError) as exc:
        raise KilolockError(
            "invalid_configuration",
            f"cannot use certificate {settings.tls_cert} with key {settings.tls_key}: {exc}",
        ) from exc


def _reload(tls: ssl.SSLContext | None, settings: Settings) -> None:
    """Use a renewed certificate for new connections. An invalid certificate is ignored."""
    log = logging.getLogger("kilolock")
    if tls is None:
        log.info("ignored SIGHUP: there is no certificate to reload")
        return
    try:
        _read_certificate(ssl.create_default_context(ssl.Purpose.CLIENT_AUTH), settings)
        _read_certificate(tls, settings)
        log.info("reloaded the certificate")
    except KilolockError as exc:
        log.warning("%s", exc.message)


def _url(listener: socket.socket, *, secure: bool) -> str:
    host, port = listener.getsockname()[:2]
    return f"http{'s' * secure}://" + (f"[{host}]:{port}" if ":" in host else f"{host}:{port}")


def _loop_factory() -> Any:  # noqa: ANN401 - uvloop is published without usable types
    try:
        import uvloop
    except ImportError:
        return None
    return uvloop.new_event_loop
