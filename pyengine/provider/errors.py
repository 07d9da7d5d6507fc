"""The errors and warnings of providers."""

from typing import Literal

from msgspec import Struct

from pyengine.errors import KilolockError


class Diagnostic(Struct, frozen=True):
    """An error or a warning from a provider. `attribute` is a path such as `rule[0].port`."""

    severity: Literal["error", "warning"]
    summary: str
    detail: str = ""
    attribute: str = ""

    def __str__(self) -> str:
        place = f" at {self.attribute}" if self.attribute else ""
        detail = f": {self.detail}" if self.detail else ""
        return f"{self.summary}{place}{detail}"


class ProviderError(KilolockError):
    """A provider cannot be found or started, or a call failed.

    | code | meaning |
    |---|---|
    | `provider_builtin` | part of Terraform itself: there is no program |
    | `provider_not_found` | not installed, or not in the lock file |
    | `provider_checksum` | installed, but its hash is not in the lock file |
    | `provider_unconfigured` | no arguments are stored for its provider block |
    | `provider_start_failed` | the program ended, or printed no valid handshake |
    | `provider_failed` | the provider reported errors |
    | `provider_misbehaved` | the protocol forbids the answer |
    | `provider_crashed` | the program ended during a call; `details` has its last output |
    | `provider_unsupported` | the provider does not have the call or the type |
    | `provider_call_failed` | any other failure of a call |
    """

    diagnostics: tuple[Diagnostic, ...] = ()  # with provider_failed
