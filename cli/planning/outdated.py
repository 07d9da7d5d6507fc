"""Find the resources for which an apply stores new settings, even if the plan shows no change.

The state records each resource's provider configuration and OpenTofu's `destroy` setting. They
decide what happens to the object once its block is deleted. So a plan with outdated settings needs
an apply, although Terraform calls it empty.
"""

from cli.configuration.addresses import Node, node_of
from cli.configuration.provider_graph import ProviderAddress
from cli.planning.root_module import RootModule
from cli.terraform.plan import Plan
from pyengine.errors import KilolockError


def find_outdated(root: RootModule, plan: Plan, slice_name: str) -> set[Node]:
    """Return the resources whose stored provider or `destroy` setting an apply would replace."""
    found = plan.state.with_other_destroy_setting()
    if found is None:  # an encrypted plan hides the new setting, so any may be outdated
        configuration = root.configuration
        protected = {node for node in configuration.objects if configuration.fact(node, "destroy")}
        found = plan.evaluated & (protected | plan.state.never_destroyed())
    return found | _with_other_provider(root, plan, slice_name)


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
        for node in map(node_of, row["blocks"]):
            if plan.providers.get(node, stored) != stored:
                found.add(node)
    return found
