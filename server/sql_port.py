"""A TCP port for BI tools, which cannot use the socket of the embedded database.

A client with the password gets a session of the query role, whichever role it names. This module
handles the startup messages, and relays everything after them between the client and PostgreSQL.
"""

import asyncio
import hmac
import struct
from contextlib import suppress
from typing import Final

from psycopg.conninfo import conninfo_to_dict

from pyengine.errors import EXIT_FAILED, KilolockError

_CANCEL: Final = 80877102
_ENCRYPT: Final = (80877103, 80877104)  # TLS, GSSAPI
_LONGEST: Final = 10_000  # of a first message, as in PostgreSQL
_LOGIN_SECONDS: Final = 60
_REQUEST_PASSWORD: Final = b"R" + struct.pack("!ii", 8, 3)
_WRONG_PASSWORD: Final = b"SFATAL\0VFATAL\0C28P01\0Mwrong password\0\0"


async def open_sql_port(port: int, password: str, conninfo: str) -> asyncio.Server:
    """Listen on this machine only.

    `conninfo` must name a role on a local socket that needs no password.
    """
    target = {name: str(value) for name, value in conninfo_to_dict(conninfo).items()}

    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, EOFError, TimeoutError, struct.error):
            async with asyncio.timeout(_LOGIN_SECONDS):
                first = await _log_in(reader, writer, password, target)
            if first is not None:
                path = f"{target['host']}/.s.PGSQL.{target['port']}"
                from_database, to_database = await asyncio.open_unix_connection(path)
                to_database.write(first)
                await asyncio.gather(_copy(reader, to_database), _copy(from_database, writer))
        writer.close()

    try:
        return await asyncio.start_server(connect, "127.0.0.1", port)
    except OSError as exc:
        raise KilolockError(
            "invalid_configuration",
            f"cannot listen on 127.0.0.1:{port}: {exc.strerror}; choose another --sql-port",
            exit_code=EXIT_FAILED,
        ) from exc


async def _log_in(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    password: str,
    target: dict[str, str],
) -> bytes | None:
    """Return the first message for PostgreSQL. None: the password is wrong."""
    message = await _read(reader)
    while struct.unpack("!i", message[:4])[0] in _ENCRYPT:
        writer.write(b"N")
        message = await _read(reader)
    if struct.unpack("!i", message[:4])[0] != _CANCEL:
        writer.write(_REQUEST_PASSWORD)
        await reader.readexactly(1)
        given = (await _read(reader)).removesuffix(b"\0")
        if not hmac.compare_digest(given, password.encode()):
            writer.write(b"E" + _with_length(_WRONG_PASSWORD))
            return None
        parts = message[4:].split(b"\0")
        options = dict(zip(parts[::2], parts[1::2], strict=False))
        options |= {b"user": target["user"].encode(), b"database": target["dbname"].encode()}
        pairs = [name + b"\0" + value + b"\0" for name, value in options.items() if name]
        message = message[:4] + b"".join(pairs) + b"\0"
    return _with_length(message)


async def _read(reader: asyncio.StreamReader) -> bytes:
    """Read a message without its length."""
    (length,) = struct.unpack("!i", await reader.readexactly(4))
    if not 4 < length <= _LONGEST:
        raise EOFError
    return await reader.readexactly(length - 4)


def _with_length(message: bytes) -> bytes:
    return struct.pack("!i", len(message) + 4) + message


async def _copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy until the source closes, then close the target."""
    try:
        while data := await source.read(1 << 16):
            target.write(data)
            await target.drain()
    finally:
        target.close()
