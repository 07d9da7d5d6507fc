"""Find the resources for which an apply stores new settings, even if the plan shows no change.

The state records each resource's provider configuration, its dependencies, `create_before_destroy`
and OpenTofu's `destroy` setting. They decide what happens to the object once its block is deleted.
So a plan with outdated settings needs an apply, although Terraform calls it empty.
"""

from collections.abc import Sequence

from pyengine.client.configuration.cutting.cut import find_created_first
from pyengine.client.configuration.graph.provider_graph import ProviderAddress
from pyengine.client.configuration.syntax.addresses import Node, node_of
from pyengine.client.planning.preparing.program import is_of_other_program
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform import flags as terraform_flags
from pyengine.client.terraform.plan import Plan
from pyengine.errors import KilolockError


def find_outdated(root: RootModule, plan: Plan, slice_name: str, flags: Sequence[str]) -> set[Node]:
    """Return the resources whose stored provider, dependencies or lifecycle an apply changes."""
    found = plan.state.with_other_destroy_setting()
    if found is None:  # an encrypted plan hides the new setting, so any may be outdated
        configuration = root.configuration
        protected = {node for node in configuration.objects if configuration.fact(node, "destroy")}
        found = plan.evaluated & (protected | plan.state.never_destroyed())
    found |= _with_other_create_order(root, plan, flags)
    found |= _with_new_dependencies(root, plan)
    return found | _with_other_provider(root, plan, slice_name)


def _with_new_dependencies(root: RootModule, plan: Plan) -> set[Node]:
    """Return the blocks with an unchanged object that newly depends on a resource."""
    gained = plan.state.gained_dependencies(change.address for change in plan.managed)
    return {
        node
        for node, dependencies in gained.items()
        if any(each.kind == "resource" and each in root.configuration for each in dependencies)
    }


def _with_other_create_order(root: RootModule, plan: Plan, flags: Sequence[str]) -> set[Node]:
    """Return the resources whose own or inherited `create_before_destroy` is not stored."""
    state, configuration = plan.state, root.configuration
    found = state.with_other_create_order()
    refreshes = terraform_flags.is_on(flags, "-refresh", default=True)
    if (refreshes and state.has_stored_values) or configuration.unreadable:
        return found

    # An encrypted plan hides the new setting, and older releases update it only in a refresh.
    certain = find_created_first(configuration, guesses=False)
    possible = find_created_first(configuration, guesses=True)
    gained = state.stored_with(create_before_destroy=False) & certain
    lost = state.stored_with(create_before_destroy=True) - possible
    return found | {node for node in (gained | lost) & plan.evaluated if node in configuration}


def _with_other_provider(root: RootModule, plan: Plan, slice_name: str) -> set[Node]:
    """Return the blocks whose planned provider configuration is not the stored one."""
    # Query the server, since the states inside a plan file already name the new providers.
    try:
        rows = root.state.call("stored_providers", slice=slice_name)
    except KilolockError as exc:
        if exc.code not in ("state_not_found", "unsupported_capability"):
            raise
        return set()

    found = set()
    for row in rows:
        stored = ProviderAddress.parse(row["provider"])
        is_converted = is_of_other_program(root, row["provider"])
        for node in map(node_of, row["blocks"]):
            planned = planned_provider(root, plan, node)
            if planned and (planned != stored or is_converted):
                found.add(node)
    return found


def planned_provider(root: RootModule, plan: Plan, node: Node) -> ProviderAddress | None:
    """Return the provider configuration of a planned block.

    `show -json` is ambiguous for an empty provider block in a module, so kl resolves that itself.
    """
    if node in plan.providers or plan.is_tested:
        return plan.providers.get(node)
    configuration = root.configuration
    is_planned_resource = node.kind == "resource" and node in plan.evaluated
    if is_planned_resource and configuration.providers.is_complete and node in configuration:
        return configuration.providers.of(node)
    return None
