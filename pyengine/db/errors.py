"""Translate database errors. No message has a statement, a value or a password."""

import json
import logging
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

import psycopg

from pyengine.errors import BY_SQLSTATE, KilolockError

LOCK_TIMEOUT = "55P03"
CONFLICTS = ("40001", "40P01")  # serialization failure, deadlock
_FORBIDDEN = "42501"
_INVALID_TEXT = ("22021", "22P05")  # not UTF-8; a NUL in JSON
_PAST_A_LIMIT = {
    "54000": "a name or a value is too long for PostgreSQL; shorten it",
    "54001": "the request is nested too deeply",
}
_CORRUPT = "XX001"
_DISK_FULL = ("53100", "53400")  # the second one: temp_file_limit
_OTHER_UNAVAILABLE = "08001"  # postgres_fdw cannot connect
_UNAVAILABLE = ("53300", "57P01", "57P02", "57P03", "57P05")
_NO_SUCH_OBJECT = ("3F000", "42P01", "42883")


def translate(exc: psycopg.Error) -> KilolockError:
    """Return the KilolockError for a database error, without its CONTEXT, statement or values."""
    sqlstate = exc.sqlstate
    row = BY_SQLSTATE.get(sqlstate or "")
    if row is not None:
        return _own_error(exc, row.code)
    if sqlstate == _FORBIDDEN:
        return KilolockError(
            "forbidden",
            "the database role lacks a required privilege; check the role in the database URL",
            sqlstate=sqlstate,
        )
    if sqlstate == _OTHER_UNAVAILABLE:
        return other_database_unavailable()
    if connection_failed(exc):
        return KilolockError(
            "database_unavailable",
            "the database cannot be reached, has no free connection, or ended the connection;"
            " try again",
            sqlstate=sqlstate,
        )
    if sqlstate == LOCK_TIMEOUT or sqlstate in CONFLICTS:
        return KilolockError(
            "database_unavailable",
            "timed out waiting for a lock in the database; try again",
            sqlstate=sqlstate,
        )
    if sqlstate in _INVALID_TEXT or (sqlstate is None and isinstance(exc, psycopg.DataError)):
        return KilolockError(
            "invalid_request", "a string has a character that PostgreSQL cannot store"
        )
    if sqlstate == _CORRUPT:
        return KilolockError(
            "version_damaged",
            f"{exc.diag.message_primary}; see `kl verify`",
            _parse_detail(exc.diag.message_detail),
            sqlstate=sqlstate,
        )
    if sqlstate in _DISK_FULL:
        return KilolockError(
            "disk_full",
            "the database's disk is full, and nothing was stored; free some space, and try again",
            sqlstate=sqlstate,
        )
    if sqlstate in _PAST_A_LIMIT:
        return KilolockError("invalid_request", _PAST_A_LIMIT[sqlstate])
    logging.getLogger("kilolock.db").error("database error, SQLSTATE %s", sqlstate or "unknown")
    hint = "; is the schema installed? run `kld migrate`" if sqlstate in _NO_SUCH_OBJECT else ""
    return KilolockError(
        "internal",
        f"the database returned SQLSTATE {sqlstate or 'unknown'}{hint}",
        sqlstate=sqlstate,
    )


def other_database_unavailable() -> KilolockError:
    """Return the error for a statement that reads all databases, while one of them is down."""
    return KilolockError(
        "database_unavailable",
        "the database of another environment cannot be reached; the states of the other"
        " databases can still be used, but not listed or queried. kld doctor names the"
        " environment",
        sqlstate=_OTHER_UNAVAILABLE,
    )


def _own_error(exc: psycopg.Error, code: str) -> KilolockError:
    """Return the error that one of Kilolock's SQL functions has raised."""
    message = exc.diag.message_primary or code
    details = _parse_detail(exc.diag.message_detail)
    if code == "environment_moved" and details.get("is_permanent"):
        return KilolockError("environment_elsewhere", message, sqlstate=exc.sqlstate)
    return KilolockError(code, message, details)


def _parse_detail(text: str | None) -> dict[str, Any]:
    """Return the JSON object of a DETAIL, or {} for any other string. Decimals stay strings."""
    if not text:
        return {}
    try:
        value = json.loads(text, parse_float=str)
    except ValueError:
        return {}
    return value if isinstance(value, dict) else {}


def connection_failed(exc: psycopg.Error) -> bool:
    """Return whether the connection is lost, or could not be made."""
    if exc.sqlstate is None:
        return isinstance(exc, (psycopg.OperationalError, psycopg.InterfaceError))
    return exc.sqlstate.startswith("08") or exc.sqlstate in _UNAVAILABLE


@contextmanager
def translated() -> Iterator[None]:
    """Raise KilolockError in place of any psycopg.Error from the block."""
    try:
        yield
    except psycopg.Error as exc:
        raise translate(exc) from exc


@contextmanager
def naming_host(conninfo: str) -> Iterator[None]:
    """Add the host, but no role or password, to a `database_unavailable` from the block."""
    try:
        with translated():
            yield
    except KilolockError as exc:
        if exc.code != "database_unavailable":
            raise
        given: Mapping[str, Any] = psycopg.conninfo.conninfo_to_dict(conninfo)
        host, port = given.get("host") or "the local socket", given.get("port") or 5432
        reason = _connection_problem(str(exc.__cause__))
        raise KilolockError(
            exc.code,
            f"the database at {host}, port {port}, cannot be used: {reason}",
            sqlstate=exc.sqlstate,
        ) from exc


def _connection_problem(message: str) -> str:
    """Return the cause in a message of libpq, which has no error codes for connections."""
    _, fatal, reason = message.rpartition("FATAL:")
    if fatal:  # for example: role "kld" does not exist
        return reason.strip()
    if "no password supplied" in message:
        return "it requires a password; add one to the URL, to PGPASSWORD or to ~/.pgpass"
    if "server does not support SSL" in message:
        return "it does not offer TLS, which sslmode requires"
    if "certificate" in message:
        return "a TLS certificate is missing or not trusted; check sslmode and sslrootcert"
    return "it is unreachable; check the URL, and that PostgreSQL is running"
