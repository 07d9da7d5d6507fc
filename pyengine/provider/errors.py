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
    | `provider_builtin` | built into Terraform, so there is no plugin |
    | `provider_not_found` | not installed, or not in the lock file |
    | `provider_checksum` | installed, but its hash is not in the lock file |
    | `provider_unconfigured` | no arguments are stored for its provider block |
    | `provider_wrong_account` | the provider has read an object from another AWS account |
    | `provider_start_failed` | the plugin exited, or printed no valid handshake |
    | `provider_failed` | the provider reported errors |
    | `provider_misbehaved` | the response violates the protocol |
    | `provider_crashed` | the plugin exited during a call; `details` has its last output |
    | `provider_unsupported` | the provider lacks the call or the resource type |
    | `provider_call_failed` | any other failure of a call |
    """

    diagnostics: tuple[Diagnostic, ...] = ()  # with provider_failed
