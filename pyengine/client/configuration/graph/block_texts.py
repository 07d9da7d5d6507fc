"""Hash the text that all instances of a block share, for sql/functions/plans/changed_source.sql.

Two branches that add a key each must get the same hash. So `for_each` and `count` do not count, nor
do comments, formatting and the order of arguments.
"""

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

import msgspec

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent, show

_KEYS: Final = ("for_each", "count")
# The tracer follows the other arguments of a module call, to the instances that read them.
_OF_CALL: Final = ("source", "version", "providers")
_encode: Final = msgspec.msgpack.Encoder(order="deterministic").encode


def hash_texts(configuration: Configuration, blocks: Iterable[Node]) -> dict[str, str]:
    """Return the hashes of some resources and of the module calls around them, by address.

    The hash of one that the configuration lacks is empty.
    """
    nodes = {each for node in blocks for each in (node, *map(parent, enclosing(node.module)))}
    return {show(node): _hash(configuration, node) for node in nodes}


def _hash(configuration: Configuration, node: Node) -> str:
    if node not in configuration:
        return ""
    body = read_body(configuration, node)
    shared = body.keys() & _OF_CALL if node.kind == "module" else body.keys() - _KEYS
    return blake2b(_encode({name: body[name] for name in shared}), digest_size=8).hexdigest()
