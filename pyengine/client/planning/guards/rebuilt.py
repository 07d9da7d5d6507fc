"""Tell whether a destruction in an upstream root module explains why objects are gone.

A replaced cluster or database takes its contents along, and those may be all the objects of a
reader's provider. The guard of accounts.py would take that for the wrong account. But deployments
replace scripts and task definitions every day, and that must not switch the guard off. So a loss
is explained only if each lost object depends on a *rebuilt output*: one that reads an object of
an account which the same run has destroyed, replaced, or created again.
"""

from collections.abc import Collection

from pyengine.client.configuration.graph.remote_states import readers_of
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.guards.accounts import is_cloud
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.terraform.plan import Plan


def find_rebuilt_outputs(root: RootModule, plan: Plan) -> set[str]:
    """Return the names of the outputs that a plan rebuilds."""
    configuration = root.configuration
    gone = plan.destroyed | {node for node, _ in plan.state.lost_objects()}
    providers = {node: configuration.providers.of(node) for node in gone if node in configuration}
    rebuilt = {node for node, provider in providers.items() if provider and is_cloud(provider)}
    if not rebuilt:
        return set()
    return {
        output.name
        for output in configuration.root("output")
        for node in configuration.needs_beside_resources([output])
        if any(read in rebuilt for read, _ in configuration.edges(node, guesses=False))
    }


def explains_loss(
    root: RootModule, rebuilt_outputs: Collection[str], lost: Collection[Node]
) -> bool:
    """Return whether each lost block depends on an upstream output with one of these names."""
    if not rebuilt_outputs:
        return False
    configuration, readers = root.configuration, readers_of(root.dependents, rebuilt_outputs)
    return all(
        node in configuration and readers & configuration.closure([node], order=True)
        for node in lost
    )
