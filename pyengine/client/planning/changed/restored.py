"""Find the objects that were destroyed outside Terraform, and that a plan creates again.

Such an object may have taken others with it, as a database takes its schemas. A block that reads it
is affected like the reader of any change. A block that only waits for it with `depends_on` is not,
so it needs a rule of its own.
"""

from pyengine.client.planning.guards.accounts import is_cloud
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan, PlannedChange


def find_restored(root: RootModule, plan: Plan) -> list[PlannedChange]:
    """Return the creations of objects that the refresh has not found.

    Local files do not count, because every fresh checkout lacks them.
    """
    configuration = root.configuration
    return [
        change
        for change in plan.managed
        if change.actions == ("create",) and plan.state.has_drifted(change.address)
        if change.node in configuration and is_cloud(configuration.providers.of(change.node))
    ]
