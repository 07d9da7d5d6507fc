"""Record what the root module of a refresh says, and a state does not.

That is the provider versions, the module calls, and the outputs that are read. A mirror has no
other source for them. sql/functions/refresh/record_checkout.sql says how far they count.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.remote_states import outputs_read, remote_states
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.connections import Work
from pyengine.client.planning.records.inventory import installed_modules, module_calls
from pyengine.client.refreshing.configured.mirrored_module import MirroredModule
from pyengine.client.reporter import Reporter
from pyengine.provider.lockfile import read_lock_file


def record_checkout(
    reporter: Reporter,
    module: MirroredModule,
    use: Callable[[Work[Any]], Any],
    state: str,
    slice_name: str,
) -> None:
    """Store the record. A failure is a notice, because the refresh itself is done."""
    try:
        configuration = module.configuration
        # Without a lock file in the checkout, `init` has chosen versions that nobody may use.
        locked = read_lock_file(module.directory) or {}
        arguments = {
            "state": state,
            "slice": slice_name,
            "modules": msgspec.to_builtins(module_calls(installed_modules(configuration))),
            "providers": {source: provider.version for source, provider in locked.items()},
            "outputs": _outputs_by_block(configuration),
        }
        use(lambda client: client.call("record_checkout", arguments))
    except Exception as exc:  # noqa: BLE001 - the exit status belongs to the refresh
        reporter.notice(f"cannot record the module and provider versions: {exc}")


def _outputs_by_block(configuration: Configuration) -> dict[str, list[str] | None]:
    """Return the outputs that each remote state block gives, or None if it may give any."""
    nodes = remote_states(configuration)
    if not nodes:
        return {}
    dependents = Dependents(configuration)
    found = {show(node): outputs_read(dependents, node) for node in nodes}
    return {block: None if names is None else sorted(names) for block, names in found.items()}
