"""Let Terraform read the objects of a provider whose block needs an ephemeral resource.

No plan holds an ephemeral value, so kl cannot get that block's arguments, and cannot start the
provider itself. Terraform can, in a refresh-only plan on a local copy of the objects:

1. Cut the configuration to the provider block and its dependencies.
2. Give it a state with those dependencies and with the provider's objects. These have no resource
   blocks in the cut, and Terraform refreshes such objects, too. So the plan needs none of their
   variables, and runs none of their data sources.
3. Take the objects from the plan file. The refresh commits them like those that it reads itself.

In the copy, each object is a resource of its own, named after its row ID. No `moved` block can
then change its address, and a result applies only to the very row that Terraform has read.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct
from msgspec.structs import replace

from pyengine.client.configuration.cutting.cut import Scope
from pyengine.client.configuration.cutting.providers import find_problem
from pyengine.client.configuration.cutting.side_effects import find_needless_code
from pyengine.client.configuration.graph.units import is_keyed
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.connections import ServerClient
from pyengine.client.planning.rounds.one_round import PlanFailedError
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule
from pyengine.client.refreshing.configured.provider_blocks import cut_with_flags, find_blocks
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.errors import quote_errors
from pyengine.client.terraform.plan import Plan
from pyengine.client.terraform.plan_file import UNREADABLE
from pyengine.errors import KilolockError
from pyengine.refresh.provider_reader import stored_objects
from pyengine.refresh.providers import RequiredProvider, Session
from pyengine.refresh.reading import StoredObject
from pyengine.refresh.result import PlannedRead, ProviderBlock
from pyengine.statefile import compact

_PREFIX: Final = "kl_object_"
_COPY: Final = re.compile(rf"[\w-]+\.{_PREFIX}(\d+)")
# These fields of an instance belong to its real address.
_OF_ADDRESS: Final = ("index_key", "deposed", "dependencies", "depends_on")


class _Resource(Struct):
    name: str
    instances: list[Raw]


class _Document(Struct):
    resources: list[_Resource] = []


def read_with_terraform(
    module: MirroredModule,
    state: str,
    required: Sequence[RequiredProvider],
    blocks: Mapping[str, ProviderBlock],
    flags: Sequence[str],
    use: Callable[[Any], Any],
) -> dict[str, ProviderBlock]:
    """Return `blocks`, with Terraform's reads in those that need an ephemeral resource.

    `use` runs a coroutine function with a client. A stored configuration takes precedence.
    """
    unusable = {
        entry.provider: entry
        for entry in required
        if not entry.is_configured and blocks[entry.provider].problem
    }
    found = dict(blocks)
    if not unusable:
        return found
    _, nodes = find_blocks(module, list(unusable), flags)
    for provider, node in nodes.items():
        if needs := find_problem(module.configuration, node):
            try:
                reads = _read_provider(module, state, unusable[provider], node, flags, use)
                found[provider] = replace(blocks[provider], reads=reads)
            except KilolockError as exc:
                problem = (
                    f"{needs}, and {module.binary.name} cannot read its objects: {exc.message}"
                )
                found[provider] = ProviderBlock(problem=problem)
    return found


def _read_provider(
    module: MirroredModule,
    state: str,
    required: RequiredProvider,
    block: Node,
    flags: Sequence[str],
    use: Callable[[Any], Any],
) -> dict[int, PlannedRead]:
    """Return the reads by row ID. Raises KilolockError."""

    async def fetch(client: ServerClient) -> list[StoredObject]:
        row_ids = required.objects + required.lost
        return [stored async for stored in stored_objects(Session(client), state, row_ids)]

    objects: list[StoredObject] = use(fetch)
    try:
        return _plan(module, block, objects, flags)
    except KilolockError:
        if not required.lost:
            raise
    # An object that is no longer in the state must not fail the others.
    current = [stored for stored in objects if stored.id not in required.lost]
    return _plan(module, block, current, flags)


def _plan(
    module: MirroredModule, block: Node, objects: Sequence[StoredObject], flags: Sequence[str]
) -> dict[int, PlannedRead]:
    """Refresh some objects of a provider block. Raises KilolockError."""
    try:
        scope = Scope(frozenset(), also=frozenset([block]), only_evaluates=True)
        chosen, flags = cut_with_flags(module, scope, flags)
        if program := find_needless_code(module.configuration, chosen.keep):
            raise _failure(f"the plan would run {show(program)}")
        flags = terraform_flags.without(flags, "-refresh")
        # OpenTofu 1.11 refuses its own refresh-only plan if that opens an ephemeral resource. An
        # ordinary plan refreshes the same objects, and its deletions are never applied.
        if not module.binary.is_tofu:
            flags.append("-refresh-only")
        helpers = {node for node in chosen.keep if node.kind == "resource"}
        with module.scratch(chosen, helpers, added=list(map(_as_copy, objects))) as scratch:
            plan, stored, fresh = module.plan_states(scratch, flags)
        _require_helpers(module, helpers, plan)
        before, after = _copies_in(stored), _copies_in(fresh)
        return {each.id: PlannedRead(before[each.id], after.get(each.id)) for each in objects}
    except FallbackError as exc:
        raise _failure(str(exc)) from exc
    except PlanFailedError as exc:
        addresses = {str(each.id): str(each) for each in objects}
        errors = quote_errors(exc.output.decode(errors="replace")) or "the plan failed"
        raise _failure(_COPY.sub(lambda copy: addresses.get(copy[1], copy[0]), errors)) from exc
    except UNREADABLE as exc:
        raise _failure("kl cannot read the plan file") from exc


def _require_helpers(module: MirroredModule, helpers: set[Node], plan: Plan) -> None:
    """Raise if the block needs a resource that does not exist, or would be replaced.

    Its values are unknown. Many providers then use their defaults, and would read another server.
    """
    missing = {node for node, _ in plan.state.lost_objects()} & helpers
    missing |= {change.node for change in plan.changes if "create" in change.actions} & helpers
    for node in helpers:
        if not plan.state.has(node) and not is_keyed(module.configuration, node):
            missing.add(node)
    if missing:
        raise _failure(f"{show(min(missing))} is known only after an apply")


def _as_copy(stored: StoredObject) -> dict[str, object]:
    """Return an object as a resource in the root module, with a name that no block has."""
    [instance] = msgspec.json.decode(stored.resource["instances"], type=list[dict[str, Raw]])
    kept = {
        name: value for name, value in stored.resource.items() if name not in ("module", "each")
    }
    own = {name: value for name, value in instance.items() if name not in _OF_ADDRESS}
    return {**kept, "name": f"{_PREFIX}{stored.id}", "instances": [own]}


def _copies_in(document: bytes) -> dict[int, bytes]:
    """Return the instances of the copies in a state document, by their row IDs."""
    resources = msgspec.json.decode(compact(document), type=_Document).resources
    return {
        int(resource.name.removeprefix(_PREFIX)): bytes(instance)
        for resource in resources
        if resource.name.startswith(_PREFIX)
        for instance in resource.instances
    }


def _failure(message: str) -> KilolockError:
    return KilolockError("terraform_failed", message)
