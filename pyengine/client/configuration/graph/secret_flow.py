"""Follow secrets through a configuration, where Terraform does not mark them.

`terraform_remote_state` drops the sensitivity of an output, and so does a block that computes one
attribute from another. No search finds every encoding of such a secret, so kl follows the
references instead (value_flow.py). A block is *exposed* if its value may depend on a secret.

Of an exposed resource or data source, only the arguments that read no secret are *safe*. The
provider may compute any other attribute from the secret, unless the plan shows that it has not.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from pyengine.client.configuration.graph.bodies import (
    has_only_blocks,
    is_dynamic,
    nested_blocks,
    read_body,
)
from pyengine.client.configuration.graph.demands import Part
from pyengine.client.configuration.graph.dependencies import ORDER, Configuration
from pyengine.client.configuration.graph.remote_states import is_remote_state
from pyengine.client.configuration.graph.reverse_graph import Dependents
from pyengine.client.configuration.graph.value_flow import Read, ValueFlow
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, enclosing, is_root_output, parent
from pyengine.facts.secret_names import SECRET, is_locator, secrecy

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
        self._flow = ValueFlow(self._configuration, with_counts=False)
        # The exposed blocks, each with its safe arguments. Those can only become fewer.
        self.exposed: dict[Node, frozenset[str]] = {}
        # The secret outputs of each remote state block.
        self._outputs: defaultdict[Node, set[str]] = defaultdict(set)

    def add_outputs(self, block: Node, names: Collection[str] | None) -> None:
        """Follow these outputs of a remote state block, or all of them for None."""
        if names is None:
            self.add_item(block)
        elif names:
            self._outputs[block].update(names)
            self._spread(block)
        for call in map(parent, enclosing(block.module)) if names is None or names else ():
            if self._flow.is_opaque(call):
                self.add_item(call)

    def add_item(self, item: Node, safe: frozenset[str] = frozenset()) -> None:
        """Follow the whole value of a block or a variable, except for some safe attributes."""
        if self._expose(item, safe):
            self._spread(item)

    def add_arguments(self, block: Node, names: Collection[str]) -> None:
        """Follow these sensitive attributes of a block, as far as they are its arguments."""
        given = self._flow.arguments(block)
        if not given.isdisjoint(names):
            self.add_item(block, frozenset(given.difference(names)))

    def safe_parts(self, block: Node) -> SafeParts | None:
        """Return the parts of a block's objects that can be shown, or None for all of them."""
        if block in self.exposed:
            # This includes the arguments that Terraform has marked, and that its marks will mask.
            parts = self._safe_parts(block, (), [read_body(self._configuration, block)])
            return parts | dict.fromkeys(self.exposed[block], True)
        # A provider may copy its own arguments, such as default tags, into computed attributes.
        # Mostly they are credentials, so this exposes none of the resource's dependents.
        if self.exposed and block in self._configuration:
            for dependency, _ in self._configuration.edges(block):
                if dependency.kind == "provider" and dependency in self.exposed:
                    return dict.fromkeys(self._flow.arguments(block), True)
        return None

    def _expose(self, node: Node, safe: frozenset[str] | None) -> bool:
        """Record the safe arguments of an item. Return whether they have become fewer."""
        if safe is None or (node in self.exposed and self.exposed[node] <= safe):
            return False
        self.exposed[node] = safe & self.exposed.get(node, safe)
        return True

    def _spread(self, start: Node) -> None:
        todo = [start]
        while todo:
            for user in self._users(todo.pop()):
                block = user.call if user.kind == "argument" else user
                if self._expose(block, self._examine(user)) and block.kind != "provider":
                    todo.append(block)

    def _users(self, start: Node) -> Iterator[Node]:
        """Yield the nearest blocks that may read an item, and the arguments of opaque modules."""
        todo, seen = [start], {start}
        while todo:
            for user, attribute in self._dependents.of(todo.pop()):
                if attribute == ORDER or user in seen:
                    continue
                seen.add(user)
                is_block = user.is_object or user.kind in ("provider", "import")
                if is_block or is_root_output(user) or self._flow.is_opaque(user.call):
                    yield user
                else:
                    todo.append(user)

    def _examine(self, node: Node) -> frozenset[str] | None:
        """Return the safe arguments of an item, or None if it is not exposed."""
        given = self._flow.arguments(node)
        secret = {name for name in given if self._has_secret(node, (name,))}
        if not secret:
            return frozenset(given) if self._reads_back(node) else None
        if not node.is_object:
            return frozenset()
        return frozenset((given - secret) | self._find_unrelated(node, secret))

    def _safe_parts(
        self, block: Node, path: tuple[str, ...], bodies: Sequence[Mapping[str, terms.Term]]
    ) -> SafeParts:
        """Return the safe parts of the bodies at a path. Repeated blocks count as one."""
        parts: SafeParts = {}
        for name in {name for body in bodies for name in body}:
            members = [body[name] for body in bodies if name in body]
            if not self._has_secret(block, (*path, name)):
                parts[name] = True
            elif all(has_only_blocks(each) and not is_dynamic(each) for each in members):
                inner = [nested.fields for each in members for nested in nested_blocks(each)]
                if safe := self._safe_parts(block, (*path, name), inner):
                    parts[name] = safe
        return parts

    def _has_secret(self, block: Node, path: tuple[str, ...]) -> bool:
        reads = (read for read in self._flow.reads(block, Part(path)) if isinstance(read, Read))
        # A variable that only logs in, as a token does, gives no secret to the block's results.
        logs_in = is_login(block) and not path[0].startswith("default")  # such as default_tags
        return any(
            self._is_secret(read) for read in reads if not (logs_in and read.node.kind == "var")
        )

    def _is_secret(self, read: Read) -> bool:
        attribute, output, *_ = (*read.path, "", "")
        if read.node in self.exposed:
            is_identifier = read.node.kind == "module" and is_locator(attribute)
            return not is_identifier and attribute not in self.exposed[read.node]
        names = self._outputs.get(read.node, set())
        return output in names if attribute == "outputs" and output else bool(names)

    def _reads_back(self, block: Node) -> bool:
        """Return whether a data source may read the object or the file that got a secret."""
        for node, _ in self._configuration.edges(block) if block.kind == "data" else ():
            is_exposed = node.kind == "resource" and node in self.exposed
            if is_exposed and (node.type == block.type or node.type.startswith("local_")):
                return True
        return False


def secret_variables(configuration: Configuration) -> list[Node]:
    """Return the root variables that are named like a secret, unless they say if they are one."""
    found = []
    for variable in configuration.root("var"):
        if secrecy(variable.name) >= SECRET:
            given = read_body(configuration, variable)
            is_setting = given.text("type").strip('"') in ("bool", "number")
            is_switch = given.text("default") in ("true", "false")
            is_declared = "sensitive" in given or given.text("ephemeral") == "true"
            if not (is_setting or is_switch or is_declared):
                found.append(variable)
    return found


def is_login(node: Node) -> bool:
    """Return whether the arguments of a block only say how to connect."""
    return node.kind == "provider" or is_remote_state(node)
