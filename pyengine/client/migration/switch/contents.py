"""Compare the resources in imported states with the resources that a directory declares.

`kl migrate switch` finds a directory's candidates by their origins. A location alone can mislead in
two ways. A -backend-config pattern may match the state of another configuration, whose resources
the next apply would destroy. And a pipeline may have an environment that no file or option
mentions, which would afterwards run against another environment's state. Its import is unowned.
"""

import re
from collections.abc import Collection, Sequence
from typing import Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.migration.switch.backends import OldRoot
from pyengine.client.migration.switch.sources import location_of
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.client.migration.switch.value_files import names_in
from pyengine.hcl.module_directory import configuration_files
from pyengine.text.wording import listed

# A placeholder that matches any value, such as {env}.
_OPEN_PLACEHOLDER: Final = re.compile(r"\{(?!dir\}|path\})\w+\}")


def is_foreign(root: OldRoot, origin: str) -> bool:
    """Return whether a state has managed resources, and a directory declares none of them."""
    resources = root.backend.imports.resources.get(origin)
    if not resources or _declared_share(root.checkout, resources) > 0:
        return False
    # A file that kl has not understood may declare them.
    parsed = [file for file in root.checkout.module("").files if not file.bad_line]
    return len(parsed) == len(configuration_files(root.directory))


def require_one_configuration(root: OldRoot) -> None:
    """Raise CannotSwitchError if a pattern has found a state that fits much less than the others.

    `{dir}-{env}` gives the directory app the state app-db-prod, which may share one block with it.
    """
    imports = root.backend.imports
    is_from_pattern = any(any(candidate.parts) for candidate in root.candidates)
    # A placeholder that lists its values, as {env:dev|prod} does, finds nothing by chance.
    is_open = any(map(_OPEN_PLACEHOLDER.search, root.backend.options.backend_config))
    user_listed_states = any(table.address for table in root.declared)
    if not is_from_pattern or not is_open or user_listed_states:
        return

    shares = {}
    for origin in sorted(root.origins):
        if resources := imports.resources.get(origin):
            shares[imports.states_by_origin[origin][0]] = _declared_share(root.checkout, resources)
    misfits = [state for state, share in shares.items() if share <= 1 / 2]
    if 0 < len(misfits) < len(shares):
        raise CannotSwitchError(
            f"it declares at most half of the resources of {listed(misfits, 3)}; list its"
            " environments, as in {env:dev|prod}",
            Cause.FOREIGN_STATE,
        )


def require_no_similar_import(
    root: OldRoot, unowned: Collection[str], stateless: Sequence[OldRoot]
) -> None:
    """Raise CannotSwitchError if an unowned import may be another environment of a root module.

    An import is excused if it fits one of the `stateless` root modules as well. Those stay on their
    backends because kl does not know their keys, so their states are expected to be unowned.
    """
    if any(table.address for table in root.declared):
        return  # the user has listed its states
    imports = root.backend.imports
    similar = []
    for origin in sorted(unowned):
        if not _resembles(root, origin):
            continue
        resources = imports.resources.get(origin)
        if resources and not _has_similar_location(root, origin):
            share = _declared_share(root.checkout, resources)
            if any(_declared_share(other.checkout, resources) >= share for other in stateless):
                continue
        similar.append(f"{imports.states_by_origin[origin][0]} (from {origin})")
    if similar:
        reason = f"no root module matches {listed(similar, 3)}, which may be another of its states"
        raise CannotSwitchError(reason, Cause.SIMILAR_IMPORT)


def _resembles(root: OldRoot, origin: str) -> bool:
    """Return whether an import looks like a state of the same configuration as a root's own.

    The directory must declare most of its resources. In addition, either its location is similar,
    or at least half of the smaller side's addresses also occur on the other side.
    """
    imports = root.backend.imports
    resources = imports.resources.get(origin)
    if resources is None:  # it is encrypted
        return _has_similar_location(root, origin)
    if not resources:
        return False

    own: set[Node] = set()
    for own_origin in root.origins:
        own.update(imports.resources.get(own_origin, ()))
    if not own:
        return _has_similar_location(root, origin) and not is_foreign(root, origin)

    # Production often has more resources than development, so the smaller state is the measure.
    shares_half = 2 * len(own & resources) >= min(len(own), len(resources))
    if not shares_half and not _has_similar_location(root, origin):
        return False
    return _declared_share(root.checkout, resources) > 1 / 2


def _has_similar_location(root: OldRoot, origin: str) -> bool:
    """Return whether an import's location resembles that of one of a root module's states.

    It does if it has the same key in another bucket, or if the directory's name is a word in
    both the root module's key and the import's name.
    """
    location = location_of(origin)
    depth = 4 if location.startswith("azurerm://") else 3
    key = None if location.startswith("/") else location.split("/", depth)[-1]
    state = root.backend.imports.states_by_origin[origin][0]
    name = [root.directory.name]
    for candidate in root.candidates:
        own_key = candidate.match.source.name
        if own_key == key or (names_in(own_key, name) and names_in(state, name)):
            return True
    return False


def _declared_share(checkout: Checkout, resources: Collection[Node]) -> float:
    """Return the fraction of a state's top-level blocks that a directory has, moves or removes."""
    blocks = set(map(_top_level_block, resources))
    missing = {block for block in blocks if block not in checkout.module("")}
    if missing:
        # The ends of a statement, such as a `moved` block, are its `from` and `to` addresses.
        for ends in Statements(checkout).ends.values():
            missing.difference_update(map(_top_level_block, ends.values()))
    return 1 - len(missing) / len(blocks)


def _top_level_block(node: Node) -> str:
    """Return the resource block or module call in the root module that an address begins with."""
    return f"module.{node.module.partition('.')[0]}" if node.module else node.key
