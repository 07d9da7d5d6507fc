"""The requests of the state engine protocol. Unknown fields are ignored.

Fields have the names of the SQL functions' arguments, so most requests are passed on unchanged.
"""

from typing import Annotated, Any, Final, Literal
from urllib.parse import parse_qs, urlsplit
from uuid import UUID

import msgspec
from msgspec import Meta, Raw, Struct, field

from pyengine.errors import KilolockError
from pyengine.settings.state_url import escaped_name
from server.api.backend import decode, slice_in

# PostgreSQL cannot store a NUL in a string.
Text = Annotated[str, Meta(pattern=r"^[^\x00]*$")]
Serial = Annotated[int, Meta(ge=0)]
Count = Annotated[int, Meta(ge=0, le=2**31 - 1)]
Lease = Annotated[int, Meta(ge=1, le=86400)]

_NAMES: Final = ("state", "state_url", "workspace_id", "env_public_id", "state_name")


class RequestBody(Struct, kw_only=True, omit_defaults=True):
    """A request. `actor` is the name of the user in the history."""

    actor: Text | None = None

    def arguments(self) -> dict[str, Any]:
        """Return the named arguments of the SQL function. Omitted ones keep their defaults."""
        given: dict[str, Any] = msgspec.to_builtins(self)
        given.pop("actor", None)
        return {name: value for name, value in given.items() if value is not None}


class StateBody(RequestBody, kw_only=True):
    """A request about a state, which is named by `state`, by `state_url`, or by its three parts.

    `state_url` can also name a slice, with ?slice=NAME.
    """

    state: Text | None = None
    state_url: Text | None = None
    workspace_id: Annotated[str, Meta(pattern="^ws_[0-9a-z]+$")] | None = None
    env_public_id: Annotated[str, Meta(pattern="^env_[0-9a-z]+$")] | None = None
    state_name: Text | None = None

    def arguments(self) -> dict[str, Any]:
        """Return the arguments, with one state and any slice. Raises `invalid_request`."""
        given = super().arguments()
        for name in _NAMES:
            given.pop(name, None)
        if "state_id" in given and not self._names():
            return given
        given["state"] = self.name()
        if slice_name := self.slice_name():
            given["slice"] = slice_name
        return given

    def name(self) -> str:
        """Return the name of the state. Raises `invalid_request`."""
        names = self._names()
        if len(names) != 1:
            raise invalid(
                "name the state in exactly one way: state, state_url, or workspace_id with"
                " env_public_id and state_name",
                "/state",
            )
        return names[0]

    def slice_name(self) -> str:
        """Return the slice in `state_url`, or "". Raises `invalid_request`."""
        try:
            query = urlsplit(self.state_url or "").query
            name = slice_in(parse_qs(query, keep_blank_values=True))
        except (ValueError, KilolockError) as exc:
            raise invalid(f"invalid state_url: {exc}", "/state_url") from exc
        if "\0" in name:
            raise invalid("invalid state_url: the name of its slice has a NUL", "/state_url")
        return name

    def _names(self) -> list[str]:
        parts = [self.workspace_id, self.env_public_id, self.state_name]
        if any(parts) and not all(parts):
            raise invalid(
                "workspace_id, env_public_id and state_name must be given together", "/workspace_id"
            )
        whole = "/".join(part or "" for part in parts) if any(parts) else None
        found = [self.state, None if self.state_url is None else _name_in(self.state_url), whole]
        return [name for name in found if name is not None]


class Selector(Struct):
    """A part of a state or configuration that a change is about."""

    kind: Literal["resource_address", "module_prefix", "file_hint"]
    value: Text


class ConfigNode(Struct):
    """A block of the client's configuration, and the blocks that it refers to."""

    address: Text
    dependencies: list[Text] | None = None


class ModuleCall(Struct):
    """A module call. It is `self_contained` if none of its inputs needs one of its outputs."""

    address: Text
    self_contained: bool | None = None


class ClientContext(Struct, omit_defaults=True):
    """Facts about the client's configuration that are not in the state yet."""

    explicit_write_candidates: list[Text] | None = None
    explicit_read_candidates: list[Text] | None = None
    undeployed_config_candidates: list[Text] | None = None
    removed_config_candidates: list[Text] | None = None
    config_nodes: list[ConfigNode] | None = None
    module_calls: list[ModuleCall] | None = None


class Expand(StateBody, kw_only=True):
    """Find the scope of a change. With `require_safe`, a scope that is not safe is an error."""

    selectors: list[Selector] | None = None
    client_context: ClientContext | None = None
    require_safe: bool | None = None


class Slice(StateBody, kw_only=True):
    """Read instances and outputs. base_serial or version_id: the version that the client has."""

    addresses: list[Text] | None = None
    outputs: list[Text] | None = None
    base_serial: Serial | None = None
    version_id: UUID | None = None
    format: Text | None = None


class Begin(StateBody, kw_only=True):
    """Begin an apply run. The state can also be named by state_id."""

    apply_id: UUID | None = None
    state_id: UUID | None = None
    source_serial: Serial | None = None
    info: dict[str, Any] | None = None


class Finish(RequestBody, kw_only=True):
    """End an apply run, with its result."""

    status: Literal["committed", "failed"]
    committed_serial: Serial | None = None
    resources_planned: Count | None = None
    resources_applied: Count | None = None
    error: Text | None = None


class Abort(RequestBody, kw_only=True):
    """Abort an apply run, with a reason."""

    reason: Text | None = None


class ListRuns(StateBody, kw_only=True):
    """List apply runs. `before` is the id of the last run on the previous page."""

    limit: Annotated[int, Meta(ge=1, le=1000)] | None = None
    before: UUID | None = None


class Wanted(Struct):
    """A part of a state to reserve."""

    address_glob: Text
    mode: Literal["read", "write"]


class Acquire(StateBody, kw_only=True):
    """Reserve parts of a state. `wait_seconds` is how long to wait for a conflict to end."""

    apply_id: UUID
    want: list[Wanted]
    holder: Text | None = None
    lease_seconds: Lease | None = None
    wait_seconds: Annotated[int, Meta(ge=0, le=600)] = 0


class Renew(RequestBody, kw_only=True):
    """Renew the lease of all reservations of a run. The new lease starts now."""

    apply_id: UUID
    lease_seconds: Lease | None = None


class Release(RequestBody, kw_only=True):
    """Release all reservations of a run."""

    apply_id: UUID


class Lock(StateBody, kw_only=True):
    """Show the state as locked to Terraform, with a message."""

    apply_id: UUID
    holder: Text | None = None
    scope_summary: list[Text] | None = None


class Unlock(RequestBody, kw_only=True):
    """Release the lock that Terraform sees. Give either apply_id or lock_id."""

    apply_id: UUID | None = None
    lock_id: Text | None = None


class Remove(StateBody, kw_only=True):
    """Remove resources: one address, or a list."""

    address: Text | None = None
    addresses: list[Text] | None = None

    def arguments(self) -> dict[str, Any]:
        """Return the arguments, with a single address as a list."""
        given = super().arguments()
        address = given.pop("address", None)
        if (address is None) == ("addresses" not in given):
            raise invalid("give either address or addresses", "/addresses")
        return given if address is None else given | {"addresses": [address]}


class OneMove(Struct):
    """An instance, a resource or a module, and its new address."""

    address: Text
    to: Text


class Move(StateBody, kw_only=True):
    """Move resources: one move, or a list. With `to_state`, they move to that other state."""

    address: Text | None = None
    to: Text | None = None
    moves: list[OneMove] | None = None
    to_state: Text | None = None

    def arguments(self) -> dict[str, Any]:
        """Return the arguments, with a single move as a list."""
        given = super().arguments()
        move = {name: given.pop(name) for name in ("address", "to") if name in given}
        if len(move) != (0 if given.get("moves") else 2):
            raise invalid("give either address and to, or moves", "/moves")
        return given | ({"moves": [move]} if move else {})


class Rollback(Remove, kw_only=True):
    """Restore resources from the earlier version that `to` names, such as "previous" or "v3"."""

    to: Text


class Delta(Struct, kw_only=True):
    """The changes of an apply run. Resources, outputs and checks are as in a state document."""

    write_set: list[Text] = field(default_factory=list)
    delete_set: list[Text] = field(default_factory=list)
    output_delete_set: list[str] = field(default_factory=list)
    lineage: Text | None = None
    terraform_version: Text | None = None
    resources: list[Raw] | None = None
    output_writes: dict[str, Raw] | None = None
    check_results: list[Raw] | None = None


class Commit(StateBody, kw_only=True):
    """Commit the changes of a run. `raw_state` is a state document, as JSON or as a string.

    `edit` says that a user has changed the delta's attributes by hand, so that it is no apply.
    """

    apply_id: UUID
    edit: bool | None = None
    mode: Literal["delta", "snapshot"] = "delta"
    base_serial: Serial | None = None
    version_id: UUID | None = None
    delta: Delta | None = None
    raw_state: Raw = field(default_factory=lambda: Raw(b"null"))
    write_set: list[Text] | None = None
    delete_set: list[Text] = field(default_factory=list)
    output_delete_set: list[str] = field(default_factory=list)


def invalid(message: str, pointer: str) -> KilolockError:
    """Return an error about a field of the request."""
    return KilolockError("invalid_request", message, {"pointer": pointer})


def _name_in(url: str) -> str:
    try:
        if name := escaped_name(url):
            return decode(name)
    except (ValueError, KilolockError) as exc:
        raise invalid(f"invalid state_url: {exc}", "/state_url") from exc
    raise invalid("state_url has no /v1/states/NAME", "/state_url")
