"""Find the resources whose provider may read the clock, a file or a server while it plans.

For an examined provider (the view kl.examined_providers), configuration/files/always_planned.py
lists the types that do. Any type of another provider may, unless the user vouches for it in
.kl.toml.
"""

from fnmatch import fnmatchcase

from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.planning.preparing.root_module import RootModule


def find_unexamined(root: RootModule) -> dict[Node, str]:
    """Return the resources of unexamined providers, each with its provider's source."""
    configuration, examined = root.configuration, root.state.examined_providers
    found = {}
    for node in configuration.nodes("resource"):
        source = configuration.providers.of(node).source
        if source.removeprefix("terraform.io/") not in examined:  # the built-in provider's host
            found[node] = source
    return found


def is_assumed(root: RootModule, node: Node) -> bool:
    """Return whether `assume_unchanged` names the type of a block."""
    return any(fnmatchcase(node.type, pattern) for pattern in root.settings.assume_unchanged)
