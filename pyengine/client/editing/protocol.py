"""A complete client of the state engine protocol, for one instance. See docs/reference/http-api.md.

Reading takes no lock, so any time may pass between `read` and `commit`. The commit names the
version that was read, and the server refuses it if the instance has changed since.

`client.engine(ROUTE, BODY)` posts JSON to /v1/state-engine/ROUTE. Each of these requests can be
repeated if its response is lost.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final
from uuid import uuid4

from msgspec import Raw

from pyengine.client.connections import ServerClient, decode
from pyengine.client.editing import json_text
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.text.wording import listed

# How long the instance stays reserved if kl is killed. A longer run would renew its lease.
_LEASE_SECONDS: Final = 120


@dataclass(frozen=True)
class Reading:
    """One instance, as a version of its state has it."""

    state: str
    address: str
    version_id: str
    # The reservations that a write of the instance needs.
    reservations: list[dict[str, str]]
    # The field `resources` of a state document with only this instance and its deposed objects.
    resources: str


async def read(client: ServerClient, state: str, address: str) -> Reading:
    """Read the instance at an exact address. Raises `address_not_found`."""
    # 1. Expand: learn which instances the address selects, and what to reserve for them.
    selector = {"kind": "resource_address", "value": address}
    scope = await _post(client, "scope/expand", state=state, selectors=[selector])
    contract = scope["scope_contract"]
    if address not in (selected := contract["write_addresses"]):
        advice = f"; name one of {listed(selected)}" if selected else ""
        raise KilolockError("address_not_found", f"{state} has no instance {address}{advice}")

    # An edit computes nothing from dependencies. A client that plans must also fetch and reserve
    # those, and must stop if the contract's confidence is "unsafe".
    reservations = [each for each in contract["reservation_candidates"] if each["mode"] == "write"]

    # 2. Slice: fetch the instance, in the format in which the commit takes it back.
    base = {"state": state, "version_id": scope["version_id"]}
    document = await client.engine(
        "state/slice", base | {"addresses": [address], "format": "terraform-state"}
    )
    resources = json_text.fields(document.decode())["resources"]
    return Reading(state, address, scope["version_id"], reservations, resources)


async def commit(
    reporter: Reporter, client: ServerClient, reading: Reading, resources: str
) -> dict[str, Any]:
    """Store the edited `resources`. Raises `reservation_conflict` or `state_serial_conflict`."""
    apply_id = str(uuid4())
    run = {"state": reading.state, "apply_id": apply_id}
    try:
        # 3. Reserve: from here on, no other client can write the instance.
        want = reading.reservations
        await _post(client, "reservations/acquire", **run, want=want, lease_seconds=_LEASE_SECONDS)
        # 4. Begin: record what the run is for.
        await _post(client, "apply-runs/begin", **run, info={"command": "state edit"})
        # 5. Lock: tell the users of plain Terraform why the state is locked.
        await _post(client, "terraform-lock/acquire", **run, scope_summary=[reading.address])
        # 6. Commit: send only what changes.
        delta = {"write_set": [reading.address], "resources": Raw(resources.encode())}
        committed = await _post(
            client, "state/commit", **run, version_id=reading.version_id, delta=delta, edit=True
        )
    except BaseException:
        with suppress(KilolockError):  # there is no run yet, or its lease will end it
            await _post(client, "apply-runs/{apply_id}/abort", apply_id=apply_id)
        raise

    # 7. Finish: this releases the reservations and the lock. The commit stands even if it fails.
    try:
        await _post(client, "apply-runs/{apply_id}/finish", apply_id=apply_id, status="committed")
    except KilolockError as exc:
        reporter.notice(
            f"the edit is stored, but its lock may last {_LEASE_SECONDS} s: {exc.message}"
        )
    return committed


async def _post(client: ServerClient, route: str, **body: object) -> dict[str, Any]:
    response: dict[str, Any] = decode(await client.engine(route, body))
    return response
