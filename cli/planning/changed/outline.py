"""The summary of a state that `-changed` reads before it chooses a scope."""

from msgspec import Struct


class Outline(Struct, frozen=True):
    """The result of kl.state_outline."""

    # The current version, or 0 if there is no state yet.
    version_no: int
    # Whether the token has the permission state:write.
    may_write: bool
    # Whether the state has any receipt (see `receipts`) that has not expired.
    has_receipts: bool
    # The addresses of the stored outputs.
    outputs: list[str]
    # The number of instances of each block that has several.
    instances: dict[str, int]
    # The objects that a refresh did not find, and that are still in the state.
    deleted: list[str]
    # The blocks that scoped applies are changing now.
    applying: list[str] = []
