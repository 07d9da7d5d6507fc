"""KilolockError, and the SQLSTATE and HTTP status of each error code."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from msgspec import Struct

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2


class ErrorCode(Struct, frozen=True):
    """One row of the error table, equal to a row of `kl.error_codes`."""

    sqlstate: str
    code: str
    http_status: int


CODES: Final[tuple[ErrorCode, ...]] = (
    ErrorCode("KL001", "invalid_request", 400),
    ErrorCode("KL002", "unsupported_capability", 400),
    ErrorCode("KL003", "native_commit_not_supported", 400),
    ErrorCode("KL004", "payload_too_large", 413),
    ErrorCode("KL101", "unauthenticated", 401),
    ErrorCode("KL102", "forbidden", 403),
    ErrorCode("KL201", "state_not_found", 404),
    ErrorCode("KL202", "version_not_found", 404),
    ErrorCode("KL203", "address_not_found", 404),
    ErrorCode("KL204", "apply_run_not_found", 404),
    ErrorCode("KL205", "slice_not_found", 400),
    ErrorCode("KL206", "environment_not_found", 400),
    ErrorCode("KL301", "reservation_conflict", 409),
    ErrorCode("KL302", "state_serial_conflict", 409),
    ErrorCode("KL303", "terraform_locked", 423),
    ErrorCode("KL304", "lock_mismatch", 409),
    ErrorCode("KL305", "reservation_lost", 409),
    ErrorCode("KL306", "run_not_running", 409),
    ErrorCode("KL307", "changed_meanwhile", 409),
    ErrorCode("KL308", "outside_slice", 409),
    ErrorCode("KL309", "release_outdated", 503),
    ErrorCode("KL310", "environment_moved", 503),
    ErrorCode("KL401", "unsafe_scope_closure", 422),
    ErrorCode("KL402", "slice_incomplete", 422),
)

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
