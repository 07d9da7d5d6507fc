"""What a refresh takes from its root module to judge drift.

That is the blocks' `ignore_changes`, the arguments that they set, and a plan of those blocks that
may have adopted a drifted value. sql/functions/drift/about_drift.sql has the model.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

from msgspec import Raw, Struct
from msgspec.structs import replace

from pyengine._workflows.configuration.addresses import Node, node_of
from pyengine._workflows.configuration.block_arguments import find_set_arguments
from pyengine._workflows.configuration.evaluation import Values
from pyengine._workflows.configuration.ignore_changes import find_ignore_changes
from pyengine._workflows.configuration.variables import Variables
from pyengine._workflows.planning.adoption import NoPlanError, plan_origins
from pyengine._workflows.planning.mirrored_module import MirroredModule
from pyengine._workflows.reporter import Reporter
from pyengine._workflows.roots.discovering.mirrored import NotCoveredError, require_variables
from pyengine._workflows.terraform import flags as terraform_flags
from pyengine._workflows.text import shorten
from pyengine.refresh.providers import Session
from pyengine.refresh.result import AdoptionPlan, Root


class _SharedArgument(Struct):
    type: str
    argument: str


class _ToPlan(Struct):
    address: str
    attributes: dict[str, Raw]


def add_drift_inputs(
    reporter: Reporter,
    root: Root,
    module: MirroredModule,
    flags: Sequence[str],
    use: Callable[[Any], Any],
    state: str,
    slice_name: str,
) -> Root:
    """Return `root` with these inputs. `use` runs a coroutine function with a client."""
    configuration = module.configuration
    all_flags = terraform_flags.collect("plan", flags)

    def find_doubt(block: Node) -> str | None:
        """Say why a block's variables may have other values here than in its applies."""
        try:
            require_variables(configuration, all_flags, block=block)
        except NotCoveredError as exc:
            return exc.message
        return None

    shared = defaultdict(set)
    for row in use(
        lambda client: Session(client).call(list[_SharedArgument], "list_shared_arguments")
    ):
        shared[row.type].add(row.argument)
    values = Values(configuration, Variables(module.directory, all_flags))
    blocks = find_set_arguments(values, shared, lambda block: find_doubt(block) is None)

    wanted: list[_ToPlan] = use(
        lambda client: Session(client).call(
            list[_ToPlan], "drift_to_plan", state=state, blocks=blocks, slice=slice_name
        )
    )
    return replace(
        root,
        ignore_changes=find_ignore_changes(configuration),
        arguments=blocks,
        plan=_plan(reporter, module, wanted, flags, find_doubt),
    )


def _plan(
    reporter: Reporter,
    module: MirroredModule,
    wanted: Sequence[_ToPlan],
    flags: Sequence[str],
    find_doubt: Callable[[Node], str | None],
) -> AdoptionPlan:
    """Plan the objects whose variables are certain. Report why the others cannot be planned."""
    doubts = {block: find_doubt(block) for block in {node_of(row.address) for row in wanted}}
    problems = {row.address: doubt for row in wanted if (doubt := doubts[node_of(row.address)])}
    origins = {row.address: row.attributes for row in wanted if row.address not in problems}

    addresses_by_message = defaultdict(list)
    for address, doubt in problems.items():
        addresses_by_message[doubt].append(address)
    objects: dict[str, dict[str, Any] | None] = {}
    waiting = [origins] if origins else []
    while waiting:
        together = waiting.pop()
        try:
            objects |= plan_origins(module, together, flags)
        except NoPlanError as exc:
            if len(apart := _by_block(together)) > 1:  # one block must not hold up the others
                waiting += apart
            else:
                problems |= dict.fromkeys(together, exc.reason)
                addresses_by_message[exc.message] += together
    for message, addresses in addresses_by_message.items():
        reporter.notice(
            f"cannot tell whether the configuration has adopted the drift of {shorten(addresses)}:"
            f" {message}"
        )
    return AdoptionPlan(objects, problems)


def _by_block(origins: dict[str, dict[str, Raw]]) -> list[dict[str, dict[str, Raw]]]:
    groups: dict[Node, dict[str, dict[str, Raw]]] = defaultdict(dict)
    for address, attributes in origins.items():
        groups[node_of(address)][address] = attributes
    return list(groups.values())
