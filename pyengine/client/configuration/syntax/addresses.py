"""Addresses in a configuration and on the command line."""

import re
import unicodedata
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, Self

from msgspec import Struct

from pyengine.client.configuration.syntax.items import OBJECTS, kind_of
from pyengine.errors import KilolockError

_NAME: Final = r"(?![\d-])(?:[\w-]|[^\x00-\x7f])+"
_STRING: Final = r'"(?:[^"\\\n]|\\(?:[nrt"\\]|u[\da-fA-F]{4}|U00(?:0[\da-fA-F]|10)[\da-fA-F]{4}))*"'
_STEP: Final = re.compile(rf"\.\s*({_NAME})\s*(?:\[\s*([0-9]+|{_STRING})\s*\]\s*)?")
_INNERMOST_KEY: Final = re.compile(r'\[(?:"(?:[^"\\]|\\.)*"|[^]["])*\]')
_ESCAPE: Final = re.compile(r"\\(?:u.{4}|U.{8}|.)")


class Node(Struct, frozen=True, order=True, array_like=True, gc=False):
    """The address of an item of the configuration, without instance keys."""

    # The module as modules.json names it. "" is the root module, and "net.inner" is
    # module.net.module.inner.
    module: str
    # The item's key, as `items` describes it, or "" for the whole module.
    key: str = ""

    @classmethod
    def root_output(cls, name: str) -> Self:
        """Return the address of an output of the root module."""
        return cls("", f"output.{name}")

    @property
    def kind(self) -> str:
        """Return the kind of the item, such as "resource", "data" or "var"."""
        return kind_of(self.key)

    @property
    def is_object(self) -> bool:
        """Return whether the item is a resource or a data source."""
        return kind_of(self.key) in OBJECTS

    @property
    def type(self) -> str:
        """Return the type of a resource or data source, such as "aws_vpc"."""
        return self.key.split(".")[-2]

    @property
    def name(self) -> str:
        """Return the last label of a block, or the name of a local value."""
        return self.key.rpartition(".")[2]

    @property
    def call(self) -> "Node":
        """Return the module call that an argument or an entry of `providers` belongs to."""
        return Node(self.module, self.key.partition("(")[0].partition("{")[0])

    @property
    def called_module(self) -> str:
        """Return the module of a module call, or of one of its parts."""
        return child(self.module, self.call.key)

    @property
    def parameter(self) -> str:
        """Return the called module's name for an argument or an entry of `providers`."""
        return self.key[len(self.call.key) + 1 : -1]


class Target(Struct, frozen=True):
    """The address of a module, a resource or an instance of one, as `-target` takes it."""

    text: str
    # Each name between the dots, with its instance key or None.
    steps: tuple[tuple[str, int | str | None], ...]

    @property
    def node(self) -> Node:
        """Return the block or the module, whatever the keys."""
        return node_of(self.text)

    @property
    def has_key(self) -> bool:
        """Return whether the address selects instances."""
        return any(key is not None for _, key in self.steps)

    def covers(self, address: str) -> bool:
        """Return whether an object is selected. A name without a key selects all instances."""
        if not covers(self.node, node_of(address)):
            return False
        steps = zip(self.steps, parse_target(address).steps, strict=False)
        return all(wanted in (None, key) for (_, wanted), (_, key) in steps)


def parse_target(text: str, flag: str = "-target") -> Target:
    """Read an address as strictly as Terraform does. Raises `invalid_request`."""
    found = list(_STEP.finditer(f".{text}"))
    steps = [(match[1], _key(match[2])) for match in found]
    # Skip the leading module calls. Each has two steps: "module" and its name.
    depth = 0
    while steps[depth : depth + 1] == [("module", None)] and len(steps) > depth + 1:
        depth += 2
    if len(steps) == depth + 3 and steps[depth] == ("resource", None):
        del steps[depth]
    rest = steps[depth:]
    length = 3 if rest and rest[0][0] in ("data", "ephemeral") else 2
    is_fully_parsed = "".join(match[0] for match in found) == f".{text}"
    is_module_or_block = len(rest) in (0, length)
    has_misplaced_key = any(key is not None for _, key in rest[:-1])
    has_template = re.search(r"(?<!\$)\$\{|(?<!%)%\{", text)
    if not is_fully_parsed or not is_module_or_block or has_misplaced_key or has_template:
        raise KilolockError(
            "invalid_request",
            f"invalid {flag} {text!r}: use an address such as module.network, aws_vpc.main or"
            """ 'aws_subnet.private["a"]', with single quotes for the shell""",
        )
    return Target(text, tuple(steps))


def split_instance(address: str) -> tuple[str, int | str | None]:
    """Return the module and the key of a managed object in a plan, as a state has them."""
    *modules, _, name = _STEP.finditer(f".{address}")
    key = _key(name[2])
    if isinstance(key, str):
        key = key.replace("$${", "${").replace("%%{", "%{")
    return "".join(step[0] for step in modules)[1:], key


def module_instance(address: str, module: str) -> str:
    """Return the start of an object's address that names the instance of a module around it."""
    steps = [step[0] for step in _STEP.finditer(f".{address}")]
    depth = len(module.split("."))
    return "".join(steps[: 2 * depth])[1:]  # each call has two steps: "module" and its name


def _key(text: str | None) -> int | str | None:
    """Decode the text between the brackets of an instance key."""
    if text is None:
        return None
    if text.isdecimal():
        return int(text)
    plain = _ESCAPE.sub(lambda match: match[0].encode().decode("unicode_escape"), text[1:-1])
    return unicodedata.normalize("NFC", plain)


def node_of(address: str, module: str = "") -> Node:
    """Return the node of a valid address, without its instance keys. A module has the key ""."""
    found = 1
    while found and "[" in address:  # the key in an import block can be any expression
        address, found = _INNERMOST_KEY.subn("", address)
    return _parse_node(address, module)


@lru_cache(maxsize=4096)  # a plan asks for the block of each instance several times
def _parse_node(address: str, module: str) -> Node:
    names = [name for name in "".join(address.split()).split(".") if not name.isdecimal()]
    while len(names) > 1 and names[0] == "module":
        module, names = child(module, names[1]), names[2:]
    if names[:1] == ["resource"]:
        names = names[1:]
    return Node(module, ".".join(names))


def show(node: Node) -> str:
    """Return the address of a node, without instance keys."""
    if not node.module:
        return node.key
    return f"module.{node.module.replace('.', '.module.')}.{node.key}".removesuffix(".")


def covers(address: Node, node: Node) -> bool:
    """Return whether an address is a node, or a module around it."""
    return node == address if address.key else f"{node.module}.".startswith(f"{address.module}.")


def child(module: str, call: str) -> str:
    """Return the module that a call makes."""
    return f"{module}.{call.removeprefix('module.')}".removeprefix(".")


def parent(module: str) -> Node:
    """Return the call of a module."""
    above, _, name = module.rpartition(".")
    return Node(above, f"module.{name}")


def enclosing(module: str) -> Iterator[str]:
    """Yield a module and those around it, outermost first, without the root."""
    names = module.split(".") if module else []
    return (".".join(names[:length]) for length in range(1, len(names) + 1))


def addresses(nodes: Iterable[Node]) -> list[str]:
    """Return nodes as the server names them."""
    return sorted(map(show, nodes))


def is_root_output(node: Node) -> bool:
    """Return whether a node is an output that the state stores."""
    return not node.module and node.kind == "output"
