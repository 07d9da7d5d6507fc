"""Follow secrets through a configuration, where Terraform does not mark them.

`terraform_remote_state` drops the sensitivity of an output, and so does a block that computes one
attribute from another. No search finds every encoding of such a secret, so kl follows the
references instead. An item is *exposed* if its value may depend on a secret.

Of an exposed resource or data source, only the arguments that read no secret are *safe*. The
provider may compute any other attribute from the secret, unless the plan shows that it has not.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from typing import Final

from cli.configuration.addresses import Node, enclosing, parent
from cli.configuration.evaluation import arguments
from cli.configuration.graph import Configuration
from cli.configuration.items import Reference
from cli.configuration.remote_states import find_uses, is_remote_state
from cli.configuration.reverse_graph import Dependents
from cli.configuration.syntax import NativeElement, NativeFile
from pyengine._secret_names import SECRET, is_locator, secrecy

# These give no value to an attribute, except for_each through `each`.
META_ARGUMENTS: Final = frozenset(
    {"count", "for_each", "depends_on", "provider", "lifecycle", "provisioner", "connection"}
)
_EACH: Final = re.compile(rb"\beach\b")
_OBJECT: Final = re.compile(r"(?s)\{.*\}")

# The parts of a value that are safe: by name, True for a whole part, or again some of its parts.
SafeParts = dict[str, "bool | SafeParts"]
# Given a resource and its secret arguments, returns the attributes that do not follow from those.
FindUnrelated = Callable[[Node, set[str]], set[str]]


class SecretFlow:
    """The items of a configuration that may depend on the secrets added so far."""

    def __init__(self, dependents: Dependents, find_unrelated: FindUnrelated) -> None:
        self._find_unrelated = find_unrelated
        self._dependents = dependents
        self._configuration = dependents.configuration
        # The exposed items, each with its safe arguments. Those can only become fewer.
        self.exposed: dict[Node, frozenset[str]] = {}
        # The secret outputs that each item takes from a remote state.
        self._taken: defaultdict[Node, set[str]] = defaultdict(set)
        # The calls of modules that have a secret, but are not downloaded.
        self._exposed_remote_calls: set[Node] = set()
        self._parsed: dict[Node, list[NativeElement]] = {}

    def add_outputs(self, block: Node, names: Collection[str] | None) -> None:
        """Follow these outputs of a remote state block, or all of them for None."""
        if names is not None and not names:
            return
        for call in map(parent, enclosing(block.module)):
            for user in self._expose_if_remote(call):
                self._spread(user, self._examine(user))
        uses = find_uses(self._dependents, block) if names else None
        if uses is None:
            self.add_item(block)
            return
        for user, name in uses:
            if names and name in names:
                self._taken[user].add(name)
                self._spread(user, self._examine(user))

    def add_item(self, item: Node, safe: frozenset[str] = frozenset()) -> None:
        """Follow the whole value of an item, except for some safe attributes."""
        self._spread(item, safe)

    def add_arguments(self, block: Node, names: Collection[str]) -> None:
        """Follow these sensitive attributes of a block, as far as they are its arguments."""
        given = self._arguments(block)
        if not given or not given.isdisjoint(names):
            self._spread(block, given.difference(names))

    def add_variable(self, variable: Node) -> None:
        """Follow a root variable, but not into the blocks that only use it to log in.

        Add variables last, or another secret could not pass the items that they have exposed.
        """
        self._spread(variable, frozenset(), skips_logins=True)

    def safe_parts(self, block: Node) -> SafeParts | None:
        """Return the parts of a block's objects that can be shown, or None for all of them."""
        if block in self.exposed:
            # This includes the arguments that Terraform has marked, and that its marks will mask.
            parts = self._safe_parts(block, self._members(block))
            return parts | dict.fromkeys(self.exposed[block], True)
        # A provider may copy its own arguments, such as default tags, into computed attributes.
        # Mostly they are credentials, so this exposes none of the resource's dependents.
        if self.exposed and block in self._configuration:
            for dependency, _ in self._configuration.edges(block):
                if dependency.kind == "provider" and dependency in self.exposed:
                    return dict.fromkeys(self._arguments(block), True)
        return None

    def _spread(
        self, start: Node, safe: frozenset[str] | None, *, skips_logins: bool = False
    ) -> None:
        """Record the safe arguments of an item, and examine its dependents if they are fewer."""
        todo = [(start, safe)]
        while todo:
            node, safe = todo.pop()
            if safe is None or (node in self.exposed and self.exposed[node] <= safe):
                continue
            if skips_logins and is_login(node):
                continue
            self.exposed[node] = safe & self.exposed.get(node, safe)
            if node.kind == "module":  # its arguments may read `each`
                keys = self._configuration.module(node.module).keys("argument")
                users = {Node(node.module, key) for key in keys}
            else:
                users = {user for user, _ in self._dependents.of(node)}
            if node.kind == "argument":
                readers = self._expose_if_remote(node.call)
                todo += [(reader, self._examine(reader)) for reader in readers]
            for user in users:
                is_parameter = node.kind == "argument" and user.kind == "var"
                todo.append((user, frozenset() if is_parameter else self._examine(user)))

    def _expose_if_remote(self, call: Node) -> set[Node]:
        """Expose the outputs of a module if kl lacks its files. Return the items to examine."""
        if call not in self._configuration or self._configuration.module(call.called_module).files:
            return set()
        self._exposed_remote_calls.add(call)
        return {user for user, _ in self._dependents.of(call)}

    def _examine(self, node: Node) -> frozenset[str] | None:
        """Return the safe arguments of an item, or None if it is not exposed."""
        if node.is_object and (members := self._members(node)):
            return self._examine_block(node, members)
        references = [need for item in self._configuration.items(node) for need in item.needs]
        if self._taken[node] or self._reads_secret(node, references):
            return self._safe_keys(node)
        if node.kind == "argument" and node.call in self.exposed:
            texts = native_texts(self._configuration, node)
            if not texts or any(map(_EACH.search, texts)):
                return frozenset()
        return None

    def _safe_keys(self, node: Node) -> frozenset[str]:
        """Return the keys that have no secret, if an item is a local value with a literal map."""
        texts = native_texts(self._configuration, node) if node.kind == "local" else []
        if len(texts) != 1 or not _has_fixed_parts(_parse(texts[0])):
            return frozenset()
        parts = self._safe_parts(node, self._members(node))
        return frozenset(key for key, part in parts.items() if part is True)

    def _examine_block(self, block: Node, members: list[NativeElement]) -> frozenset[str] | None:
        parts = self._safe_parts(block, members)
        safe = {name for name, part in parts.items() if part is True}
        secret = set(map(_attribute_of, members)) - safe - META_ARGUMENTS
        if secret:
            return frozenset(safe | self._find_unrelated(block, secret))
        return frozenset(safe) if self._reads_back(block) else None

    def _safe_parts(self, block: Node, members: list[NativeElement]) -> SafeParts:
        """Return the safe parts of some members. Repeated blocks count as one."""
        by_name = defaultdict(list)
        for member in members:
            by_name[_attribute_of(member)].append(member)

        parts: SafeParts = {}
        for name, repeated in by_name.items():
            secret = [member for member in repeated if self._has_secret(block, member)]
            if not secret:
                parts[name] = True
            elif all(map(_has_fixed_parts, secret)):
                inner = [part for member in secret for part in member.members()]
                if safe := self._safe_parts(block, inner):
                    parts[name] = safe
        return parts

    def _has_secret(self, block: Node, member: NativeElement) -> bool:
        text, references = member.text(), member.references()
        steps = re.findall(r'[."]\s*([\w-]+)', text.decode(errors="replace"))
        if references and not self._taken[block].isdisjoint(steps):
            return True
        if self._reads_secret(block, references + member.guesses()):
            return True
        own_members = self._members(block)
        repetitions = [other for other in own_members if other.name == "for_each"]
        reads_each = member not in repetitions and _EACH.search(text)
        return bool(reads_each) and any(self._has_secret(block, other) for other in repetitions)

    def _reads_secret(self, user: Node, references: Iterable[Reference]) -> bool:
        for reference in references:
            for node, attribute in self._configuration.resolve(user.module, reference):
                if node in self._exposed_remote_calls:
                    is_repeated = self._configuration.repetition(node)
                    if not is_locator(reference.second if is_repeated else reference.first):
                        return True
                is_exposed = node.kind != "module" and node in self.exposed
                read = reference.first if node.kind == "local" else attribute
                if is_exposed and read not in self.exposed[node]:
                    return True
        return False

    def _reads_back(self, block: Node) -> bool:
        """Return whether a data source may read the object or the file that got a secret."""
        for node, _ in self._configuration.edges(block) if block.kind == "data" else ():
            is_exposed = node.kind == "resource" and node in self.exposed
            if is_exposed and (node.type == block.type or node.type.startswith("local_")):
                return True
        return False

    def _arguments(self, block: Node) -> frozenset[str]:
        return frozenset(map(_attribute_of, self._members(block)))

    def _members(self, block: Node) -> list[NativeElement]:
        """Return the arguments and inner blocks. A block in JSON has none, so none is safe."""
        if block not in self._parsed:
            self._parsed[block] = []
            for text in native_texts(self._configuration, block):
                self._parsed[block] += _parse(text).members()
        return self._parsed[block]


def secret_variables(configuration: Configuration) -> list[Node]:
    """Return the root variables that are named like a secret, unless they say if they are one."""
    found = []
    for variable in configuration.root("var"):
        if secrecy(variable.name) >= SECRET:
            given = arguments(configuration.module(""), variable.key)
            is_setting = given.get("type") in ("bool", "number")
            is_switch = given.get("default") in ("true", "false")
            is_declared = "sensitive" in given or given.get("ephemeral") == "true"
            if not (is_setting or is_switch or is_declared):
                found.append(variable)
    return found


def is_login(node: Node) -> bool:
    """Return whether the arguments of a block only say how to connect."""
    return node.kind == "provider" or is_remote_state(node)


def native_texts(configuration: Configuration, node: Node) -> list[bytes]:
    """Return the text of an item and of its overrides, unless one of them is JSON."""
    directory = configuration.module(node.module)
    files, items = directory.files_of(node.key), directory.items(node.key)
    if len(files) != len(items) or any(file.is_json for file in files):
        return []
    return [
        directory.sources[file.name][item.start : item.end]
        for file, item in zip(files, items, strict=True)
    ]


def _parse(text: bytes) -> NativeElement:
    return NativeFile(text + b"\n").elements()[0]


def _attribute_of(member: NativeElement) -> str:
    return member.labels[0] if member.is_block and member.name == "dynamic" else member.name


def _has_fixed_parts(member: NativeElement) -> bool:
    """Return whether a member is a plain block, or an object with constant keys."""
    if member.is_block:
        return member.name != "dynamic"
    has_constant_keys = all(re.fullmatch(r"[\w./-]+", part.name) for part in member.members())
    return has_constant_keys and bool(_OBJECT.fullmatch(member.expression))
