"""The parts of the source code and of the data files that an instance can read.

Sources form trees. A root is a definition, such as a local value, or a file. Its children are the
elements that are written in it. A source has the same path in every checkout.
"""

from collections.abc import Iterable, Iterator
from enum import Enum
from hashlib import blake2b
from typing import Final, Self, cast

import msgspec

# The content of a source that this checkout lacks.
ABSENT: Final = b"absent"
_encode: Final = msgspec.msgpack.Encoder(order="deterministic").encode


class Aspect(Enum):
    """A child that is no element, but a fact about its parent."""

    # The parent exists, whatever its content.
    PRESENCE = 1
    # The keys of a collection, whatever their values.
    KEYS = 2
    # The text of an expression, without the tuples and objects in it.
    FORM = 3
    # The elements of a collection from which loops have made keys (`origin`).
    ORIGINS = 4


class Bundle(Enum):
    """The step of a source that only stands for those in its content. It is never hashed."""

    ANY = 1
    # The sources of the conditions that have dropped elements from a collection.
    DROPPED = 2


class Source:
    """One part. Each is created once, so that sets can compare them by identity."""

    __slots__ = ("alias", "children", "content", "is_spelled", "label", "owner", "parent", "step")

    def __init__(
        self, step: object, content: object, label: str, parent: Self | None = None
    ) -> None:
        # The name among its siblings, or that of a root. It may contain a secret.
        self.step = step
        # A second name of a root, which it shares with the roots that must have the same content.
        self.alias: object = None
        # What is written there: a term, decoded data, or the hash of a file.
        self.content = content
        self.label, self.parent = label, parent
        # The configuration names it by a constant, and not only by a loop or a computed key.
        self.is_spelled = parent is None or not label
        # For a file, the element whose name is in its path, such as an element of a `fileset`.
        self.owner: Source | None = None
        self.children: dict[object, Source] = {}

    def child(self, step: object, content: object, label: str = "") -> "Source":
        """Return a part of this source. Only an element of a collection has a label."""
        if step not in self.children:
            self.children[step] = Source(step, content, label, self)
        return self.children[step]

    @property
    def presence(self) -> "Source":
        """Return the source that stands for the mere existence of this one."""
        return self.child(Aspect.PRESENCE, self.content != ABSENT)

    def lineage(self) -> Iterator["Source"]:
        """Yield the root, the sources between, and this one."""
        if self.parent:
            yield from self.parent.lineage()
        yield self

    def describe(self) -> str:
        """Return a name such as `cfg.yml: sizes[*]`, without the keys that may be secret."""
        root, *parts = self.lineage()
        steps = "".join(part.label if part.is_spelled else "[*]" for part in parts)
        return f"{root.label}{steps}".replace(": .", ": ").removesuffix(": ")


Reads = frozenset[Source]
NOTHING: Final[Reads] = frozenset()


def bundle(reads: Reads, step: Bundle = Bundle.ANY) -> Reads:
    """Return one source for many. A copy of them in each element would take quadratic time."""
    return frozenset([Source(step, reads, "")]) if reads else NOTHING


def unbundle(reads: Iterable[Source]) -> set[Source]:
    """Return some sources, with the content of each bundle in its place."""
    seen = set(reads)
    todo = [source for source in seen if isinstance(source.step, Bundle)]
    while todo:
        new = cast("Reads", todo.pop().content) - seen
        seen |= new
        todo += (source for source in new if isinstance(source.step, Bundle))
    return {source for source in seen if not isinstance(source.step, Bundle)}


def without_keys(reads: Reads) -> Reads:
    """Return some sources, except those that change with any new element of a collection."""
    return frozenset(source for source in reads if source.step is not Aspect.KEYS)


def origin(place: object, key: object, winner: Reads, *losers: Reads) -> Reads:
    """Return the sources that say which written elements have given a map one of its keys.

    In `{ for user in users : user.id => user }`, an edit can give an ID to another element. The
    two checkouts then read different elements, and only this source has one name in both.
    """
    own = _elements_in(winner)
    content = sorted(digest_of(element.step) for element in own)
    holders = {element.parent for element in own.union(*map(_elements_in, losers))}
    return frozenset(
        holder.child(Aspect.ORIGINS, None).child((place, key), content)
        for holder in holders
        if holder
    )


def _elements_in(reads: Reads) -> set[Source]:
    """Return the elements that a loop has visited."""
    present = (source.parent for source in reads if source.step is Aspect.PRESENCE)
    return {element for element in present if element and not element.is_spelled}


def digest_of(content: object) -> bytes:
    """Hash a content or a path. The order of a map's keys does not count."""
    return blake2b(_encode(content), digest_size=16).digest()
