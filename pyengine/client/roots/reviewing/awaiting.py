"""Tell the error of a plan that waits for an upstream root's objects from a mistake.

Only a provider sees objects. So a new object can cure an error that a provider reports, or one in
an argument that reads what a provider has looked up. An apply can also write a missing file. Any
other error would be the same after it, such as a mistyped key, or a variable that fails its
validation.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pyengine.client.configuration.graph.bodies import member_at
from pyengine.client.configuration.graph.demands import WHOLE, Part
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.value_flow import Read, Untraced, ValueFlow
from pyengine.client.configuration.syntax.addresses import show
from pyengine.client.configuration.syntax.items import OBJECTS
from pyengine.client.roots.reviewing.lookup_matching import lookup_blocks
from pyengine.client.terraform.errors import ReportedError

# Terraform's own errors have a place after their summary. A provider's have "with ADDRESS," there.
_PLACE: Final = re.compile(r" on (.+?) line (\d+)")
_NEEDS_OTHER_STEP: Final = re.compile(
    r"Error acquiring the state lock|(?:Resource i|I)nstance cannot be destroyed"
)
_LACKS_FILE: Final = re.compile(r"no file exists at|\bfileexists\(")
# The kinds of items whose expressions may read a data source.
_READERS: Final = (
    *OBJECTS,
    *("ephemeral", "provider", "import", "var", "local", "output", "module", "argument"),
)


def may_need_objects(error: ReportedError, configuration: Configuration) -> bool:
    """Return whether a new or changed object of another root may cure an error."""
    if _NEEDS_OTHER_STEP.match(error.text):
        return False
    place = _PLACE.match(error.text.removeprefix(error.summary))
    if place is None or _LACKS_FILE.search(error.text):
        return True
    if configuration.unreadable:
        return False
    sources = _find_sources(configuration, Path(place[1]), int(place[2]))
    return not set(map(show, lookup_blocks(configuration))).isdisjoint(sources)


def _find_sources(configuration: Configuration, path: Path, line: int) -> Iterator[str]:
    """Yield the addresses of the items at a line, and of the blocks that they read there."""
    flow = ValueFlow(configuration)
    for node in configuration.nodes_at(path, line):
        if node.kind not in _READERS:
            continue
        yield show(node)  # a postcondition reads `self`
        member = member_at(configuration, node, line)
        for read in flow.reads(node, Part((member,)) if member else WHOLE):
            if isinstance(read, Read):
                yield show(read.node)
            elif isinstance(read, Untraced):
                yield read.name
