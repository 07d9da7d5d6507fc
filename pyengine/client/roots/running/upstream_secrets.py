"""Find the sensitive outputs that a preview must mask.

Terraform does not know that an output of another state is sensitive, and prints its value.
"""

from collections.abc import Iterator

from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.work import RootTask
from pyengine.errors import KilolockError
from pyengine.settings.state_url import StateUrl


def find_secrets(task: RootTask) -> Iterator[object]:
    """Yield the sensitive outputs, planned and stored, that can reach the root."""
    roots, states = _all_upstream(task)
    for outcome in filter(None, map(task.outcomes.get, roots)):
        yield from (output.typed for output in outcome.outputs.values() if output.is_sensitive)

    for address, reader in states.items():
        try:
            stored = task.repository.read_outputs(reader, address)
        except KilolockError as exc:
            if exc.code not in ("forbidden", "unsupported_capability"):
                raise
            task.reporter.notice(
                f"the sensitive outputs of {address} cannot be read, and are not masked"
            )
            continue
        yield from (output["value"] for output in stored.values() if output["sensitive"])


def _all_upstream(task: RootTask) -> tuple[list[DiscoveredRoot], dict[StateUrl, DiscoveredRoot]]:
    """Return this root with all roots upstream of it, and the states that any of them reads.

    Indirect reads count, because a root in between can pass a secret on in an output that is
    not sensitive. Each state comes with a selected root, on whose behalf kl reads it.
    """
    roots = [task.root, *task.writers]
    states = {source.address: task.root for source in task.sources.values()}
    for reader in roots:  # the list grows during the loop
        is_selected = reader in task.order.reads
        reads = task.order.reads.get(reader, reader.reads)
        for read in (*reads, *task.order.recorded.get(reader, ())):
            if read.address:
                states[read.address] = reader if is_selected else task.root
                roots += set(task.repository.all_writers(read.address)).difference(roots)
    return roots, states
