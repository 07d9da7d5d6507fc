"""Plan blocks from given values of their objects, to see what an apply would do about drift.

The server chooses the objects and their values, and judges the result
(sql/functions/drift/sort_findings.sql). The plan runs in a scratch copy, on a local file with those
objects and their dependencies. It reads no resource, runs no program of the configuration,
and needs no lock.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from msgspec import Raw, Struct

from pyengine.client.configuration.cutting.cut import Cut, Scope
from pyengine.client.configuration.cutting.side_effects import find_needless_code
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, node_of, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.planning.rounds.one_round import PlanFailedError
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule, Overrides
from pyengine.client.refreshing.configured.provider_blocks import cut_with_flags
from pyengine.client.refreshing.configured.stored_keys import find_stored_keys
from pyengine.client.terraform.binary import PlanTimeoutError
from pyengine.client.terraform.errors import quote_errors, read_errors
from pyengine.client.terraform.plan import Plan, PlannedChange
from pyengine.client.terraform.state_changes import as_plain_json, planned_values
from pyengine.errors import KilolockError

_MISSING_VARIABLE: Final = re.compile(r'input variable "([\w-]+)" is not set')
_ERROR_PLACE: Final = re.compile(r" on (\S+) line (\d+)")


class PlannedObject(Struct, frozen=True):
    """What a plan makes of an object."""

    # The planned values of the given attributes, or None if no block has that instance.
    values: dict[str, Any] | None = None
    is_replaced: bool = False
    has_change: bool = False


class NoPlanError(KilolockError):
    """The plan cannot be made. Analysts see `reason`, so it has none of Terraform's words."""

    def __init__(self, reason: str, details: str = "", failed: Iterable[Node] = ()) -> None:
        super().__init__("invalid_configuration", f"{reason}: {details}" if details else reason)
        self.reason = reason
        # The items that Terraform has blamed. Any plan that needs one of them would fail, too.
        self.failed = frozenset(failed)


def present_blocks(module: MirroredModule, stored: Iterable[Node]) -> frozenset[Node]:
    """Return the blocks that manage some stored resources, also after `moved` blocks."""
    connected = module.statements.connected(stored)
    return frozenset(node for node in connected if node in module.configuration)


def plan_from(
    module: MirroredModule,
    starts: Overrides,
    drifted: AbstractSet[Node],
    flags: Sequence[str],
    unknown: AbstractSet[Node],
) -> dict[str, PlannedObject]:
    """Plan objects whose stored attributes are overridden by `starts`. Raises NoPlanError.

    Their dependencies keep their stored values, except the `drifted` ones, which an apply may undo.
    The root variables in `unknown` get no value, but count as known only after an apply.
    """
    blocks = present_blocks(module, map(node_of, starts))
    if not blocks:
        return dict.fromkeys(starts, PlannedObject())
    try:
        chosen, plan_flags = cut_with_flags(module, Scope(blocks), flags)
        if program := find_needless_code(module.configuration, chosen.keep):
            raise NoPlanError(f"its plan would run {show(program)}", failed=[program])
        pinned = {node for node in chosen.keep - blocks - drifted if node.kind == "resource"}
        plan, has_stored_keys = _plan(module, chosen, pinned, starts, plan_flags, unknown)
    except FallbackError as exc:
        raise NoPlanError("its block cannot be planned alone", str(exc)) from exc
    except PlanTimeoutError as exc:
        raise NoPlanError(exc.message, failed=blocks) from exc
    except PlanFailedError as exc:
        output = exc.output.decode(errors="replace")
        failed = _find_failed(module.configuration, exc.output)
        missing = _MISSING_VARIABLE.findall(" ".join(output.split()))
        # Terraform refuses an unknown count or for_each, if the state does not tell the keys.
        missing += sorted(node.name for node in module.configuration.closure(failed) & unknown)
        reason = f"var.{missing[0]} has no value" if missing else "the plan of its block failed"
        raise NoPlanError(reason, quote_errors(output), failed) from exc

    changes = {change.stored_address: change for change in plan.managed if not change.deposed}
    planned = {
        address: _read_object(plan, changes.get(address), address, start)
        for address, start in starts.items()
    }
    # A dependency's key may be missing only because its object was deleted by hand.
    gone = [node_of(address) for address, each in planned.items() if each.values is None]
    if has_stored_keys and gone:
        reason = f"var.{min(chosen.keep & unknown).name} has no value"
        raise NoPlanError(reason, failed=present_blocks(module, gone) or blocks)
    return planned


def _plan(
    module: MirroredModule,
    cut: Cut,
    pinned: AbstractSet[Node],
    starts: Overrides,
    flags: Sequence[str],
    unknown: AbstractSet[Node],
) -> tuple[Plan, bool]:
    """Return the plan, and whether some dependencies needed their stored instance keys."""
    with module.scratch(replace(cut, keep=cut.keep - unknown), pinned, starts) as scratch:
        scratch.make_unknown(cut.keep & unknown)
        try:
            return module.plan_changes(scratch, flags), False
        except PlanFailedError as exc:
            stored = find_stored_keys(module, cut, pinned, unknown)
            if stored.keys().isdisjoint(_find_failed(module.configuration, exc.output)):
                raise
        for node, keys in stored.items():
            scratch.set_keys(node, keys)
        return module.plan_changes(scratch, flags), True


def _find_failed(configuration: Configuration, output: bytes) -> set[Node]:
    """Return the items that a plan's errors are about: by address, or else by file and line."""
    failed = set()
    for error in read_errors(output):
        if error.address and node_of(error.address) in configuration:
            failed.add(node_of(error.address))
        elif place := _ERROR_PLACE.search(error.text):
            failed |= configuration.nodes_at(Path(place[1]), int(place[2]))
    return failed


def _read_object(
    plan: Plan, change: PlannedChange | None, address: str, start: Mapping[str, Raw]
) -> PlannedObject:
    """Return the planned values of the attributes in `start`.

    They come with the object's ID, because the keys of some elements have it.
    """
    if change is None:
        stored = plan.state.stored_values(address)
        return PlannedObject(None if stored is None else {"id": stored.get("id"), **start})
    if change.actions in (("delete",), ("forget",)):
        return PlannedObject()
    planned = planned_values(change)
    values = {name: as_plain_json(planned[name]) for name in planned.keys() & {*start, "id"}}
    return PlannedObject(
        values, is_replaced="create" in change.actions, has_change=change.actions != ("no-op",)
    )
