"""Name blocks in notices. Every flag in them is safe to paste into a shell."""

import shlex
from collections.abc import Iterable

from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.text.wording import listed


def as_targets(nodes: Iterable[Node]) -> str:
    """Return the flags that select the nodes."""
    return shlex.join(sorted({f"-target={show(node)}" for node in nodes}))


def names(nodes: Iterable[Node]) -> str:
    """Return the first addresses of the nodes, for a sentence."""
    return listed(sorted(map(show, nodes)))
