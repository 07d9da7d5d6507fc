"""Plan drifted blocks from their values before the drift, to see whether they have adopted it.

The server chooses the objects and their values, and judges the result
(sql/functions/drift/drift_to_plan.sql). The plan runs in a scratch copy, on a local file with those
objects and their dependencies. It reads no resource, and needs no lock.
"""

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Final

import msgspec
from msgspec import Struct

from pyengine._workflows.configuration.addresses import node_of
from pyengine._workflows.configuration.cut import Scope
from pyengine._workflows.configuration.items import FallbackError
from pyengine._workflows.planning.mirrored_module import MirroredModule, Overrides
from pyengine._workflows.planning.provider_blocks import cut_with_flags
from pyengine._workflows.planning.rounds import PlanFailedError
from pyengine._workflows.terraform.errors import quote_errors
from pyengine._workflows.terraform.shown_plan import with_unknown
from pyengine._workflows.terraform.state_changes import as_plain_json
from pyengine.errors import KilolockError

_MISSING_VARIABLE: Final = re.compile(r'input variable "([\w-]+)" is not set')


class _Change(Struct, frozen=True):
    after: dict[str, Any] | None = None
    after_unknown: Any = None


class _ResourceChange(Struct, frozen=True):
    address: str
    change: _Change
    previous_address: str | None = None
    deposed: str | None = None


class _Plan(Struct, frozen=True):
    resource_changes: list[_ResourceChange] = []


class NoPlanError(KilolockError):
    """The plan cannot be made. Analysts see `reason`, so it has none of Terraform's words."""

    def __init__(self, reason: str, details: str = "") -> None:
        super().__init__("invalid_configuration", f"{reason}: {details}" if details else reason)
        self.reason = reason


def plan_origins(
    module: MirroredModule, origins: Overrides, flags: Sequence[str]
) -> dict[str, dict[str, Any] | None]:
    """Return the planned values of those attributes, or None if no block has that instance.

    Raises NoPlanError.
    """
    blocks = frozenset(map(node_of, origins))
    try:
        chosen, plan_flags = cut_with_flags(module, Scope(blocks), flags)
        held = {node for node in chosen.keep - blocks if node.kind == "resource"}
        with module.scratch(chosen, held, origins) as scratch:
            shown = module.plan(scratch, plan_flags)
    except FallbackError as exc:
        raise NoPlanError("its block cannot be planned alone", str(exc)) from exc
    except PlanFailedError as exc:
        output = exc.output.decode(errors="replace")
        missing = _MISSING_VARIABLE.search(" ".join(output.split()))
        reason = f"var.{missing[1]} has no value" if missing else "the plan of its block failed"
        raise NoPlanError(reason, quote_errors(output)) from exc

    planned: dict[str, dict[str, Any] | None] = dict.fromkeys(origins)
    for resource in msgspec.json.Decoder(_Plan, float_hook=Decimal).decode(shown).resource_changes:
        address, change = resource.previous_address or resource.address, resource.change
        if address in origins and not resource.deposed and change.after is not None:
            values = with_unknown(change.after, change.after_unknown)
            # The keys of some elements have the object's own ID.
            names = values.keys() & {*origins[address], "id"}
            planned[address] = {name: as_plain_json(values[name]) for name in names}
    return planned
