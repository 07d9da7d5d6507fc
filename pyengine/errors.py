"""KilolockError, and the SQLSTATE and HTTP status of each error code."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from msgspec import Struct

from pyengine.facts.generated import ERROR_CODES

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2


class ErrorCode(Struct, frozen=True):
    """One row of `kl.error_codes`."""

    sqlstate: str
    code: str
    http_status: int


CODES: Final = tuple(ErrorCode(*row) for row in ERROR_CODES)

# Errors of the server itself, which no SQL function raises. All others are 500.
_SERVER_STATUS: Final[Mapping[str, int]] = MappingProxyType(
    {
        "unsupported_media_type": 415,
        "environment_elsewhere": 409,  # a KL310 that no retry can end
        "query_refused": 400,
        "query_failed": 400,
        "query_busy": 503,
        "query_door_closed": 503,
        "database_unavailable": 503,
        "issuer_unavailable": 503,
        "disk_full": 507,
    }
)

BY_SQLSTATE: Final[Mapping[str, ErrorCode]] = MappingProxyType({row.sqlstate: row for row in CODES})
BY_CODE: Final[Mapping[str, ErrorCode]] = MappingProxyType({row.code: row for row in CODES})


class KilolockError(Exception):
    """An error with a `message` for people, and a `code` and `details` for clients.

    `http_status`, `sqlstate` and `exit_code` follow from `code`. The last two can be given.
    """

    def __init__(
        self,
        code: str,
        message: str,
        details: Mapping[str, Any] | None = None,
        *,
        sqlstate: str | None = None,
        exit_code: int | None = None,
    ) -> None:
        super().__init__(message)
        row = BY_CODE.get(code)
        self.code = code
        self.message = message
        self.details: dict[str, Any] = dict(details or {})
        self.sqlstate = sqlstate or (row.sqlstate if row else None)
        self.http_status = row.http_status if row else _SERVER_STATUS.get(code, 500)
        configured_wrongly = code == "invalid_configuration"
        self.exit_code = exit_code or (EXIT_USAGE if configured_wrongly else EXIT_FAILED)

    def __str__(self) -> str:
        return self.message

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling would call the constructor with only the message.
        return type(self).__new__, (type(self), *self.args), vars(self)
