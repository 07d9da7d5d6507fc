"""Hash everything in the files and variables that decides the plan of a block.

kl skips a block, or a whole root module, if Terraform has already planned the same inputs and found
nothing to do. A block's fingerprint stands for those inputs:

1. Its digest covers the block's own text, its providers' versions, and the files that it reads.
2. The digest also covers the intermediate items, through which values reach the block: local
   values, variables, module outputs, provider blocks and the like.
3. The search stops at objects, which are resources and data sources. Their values are not in the
   files, so the fingerprint lists the attributes that are read, for the caller to compare.

"Block" here means a resource, a data source, a root output, or an item that none of them uses, so
that its errors appear. A block whose inputs cannot be listed is volatile: every plan includes it.
Its digest still covers all the inputs that kl knows.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase, translate
from functools import cache, partial
from hashlib import blake2b
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from pyengine.client.configuration.files.always_planned import ALWAYS_PLANNED
from pyengine.client.configuration.files.file_hashes import FileHashes
from pyengine.client.configuration.files.file_reads import FileReads
from pyengine.client.configuration.files.helm_releases import is_fixed_release
from pyengine.client.configuration.graph.dependencies import ORDER, Configuration, Edge
from pyengine.client.configuration.graph.provider_graph import default_name
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import Node, enclosing, parent, show
from pyengine.client.configuration.syntax.expressions import ANY
from pyengine.client.configuration.syntax.items import STATEMENTS, Item
from pyengine.client.configuration.values.variables import Variables

# These data sources only compute a value from their arguments, so they count as intermediate items.
PURE: Final = (
    "data.aws_iam_policy_document.",
    "data.google_iam_policy.",
    "data.cloudinit_config.",
)
_PROVIDER_KINDS: Final = ("provider", "passed", "required", "meta")
_encode: Final = msgspec.msgpack.Encoder().encode


class Fingerprint(Struct, frozen=True, gc=False):
    """The inputs of one block."""

    digest: bytes
    # The attributes of resources and data sources that the block reads.
    reads: tuple[Edge, ...]
    # Why its plan can differ although no file and no variable has changed, or None.
    varies: str | None
    # Why the digest may lack a file that the block reads, or None.
    gap: str | None

    @property
    def volatile(self) -> str | None:
        """Return why the block is always planned, or None."""
        return self.varies or self.gap


class Fingerprints:
    """The fingerprints of a configuration's blocks."""

    def __init__(
        self,
        configuration: Configuration,
        statements: Statements,
        variables: Variables,
        surroundings: "Surroundings",
    ) -> None:
        self._configuration, self._statements = configuration, statements
        self._variables, self._surroundings = variables, surroundings
        self._is_always_planned = _matcher((*ALWAYS_PLANNED, *surroundings.always_plan))
        # Many blocks share the same intermediate items, dependencies and providers.
        self._own = cache(self._hash_own)
        self._chain = cache(self._hash_chain)
        self._object_shape = cache(self._describe_object_shape)
        self._pins = cache(self._hash_pins)
        self._is_fixed_release = cache(partial(is_fixed_release, configuration, variables))
        self._reads = FileReads(configuration, variables)
        self._hashes = FileHashes(configuration.directory)
        # The intermediate items that a fingerprint has covered so far.
        self._used: set[Node] = set()
        settings = [
            node for node in configuration.root("terraform") if node.key != "terraform.backend"
        ]
        # This hash is a part of every block's digest.
        self._common = _hash(surroundings.common, [self._chain(node).digest for node in settings])

    def blocks(self) -> Iterator[tuple[Node, Fingerprint]]:
        """Yield each block with its fingerprint."""
        configuration = self._configuration
        for node in (*configuration.objects, *configuration.root("output")):
            yield node, self.of(node)

        # The loop above has filled `_used`. Every cut keeps the root variables and settings, so
        # those need no fingerprint.
        others = ("ephemeral", "var", "local", "output", "module", "argument", "passed", "provider")
        settings = ("required", "meta", "terraform", "action")
        unused = set(configuration.nodes(*others, *STATEMENTS, *settings)) - self._used
        for node in sorted(unused.difference(configuration.root("output", "var", "terraform"))):
            yield node, self.of(node)

    def of(self, block: Node) -> Fingerprint:
        """Return the fingerprint of one block."""
        own, intermediates = self._hash_own(block)
        # The `moved`, `import` and `removed` blocks for a resource are its inputs, too.
        if self._statements.ends and block.kind == "resource":
            intermediates += self._statements.about(self._statements.connected([block]))
        return _combine(self._common + own.digest, [own, *map(self._chain, intermediates)])

    def of_body(self, members: set[Node], bodies: Mapping[Node, list[Item]]) -> Fingerprint:
        """Return the fingerprint of a loop's items, of which `bodies` replaces some."""
        parts, outside, paths = [], set(), []
        for node in sorted(members):
            body = bodies.get(node)
            own, intermediates = self._hash_own(node, body) if body else self._own(node)
            parts.append(own)
            outside.update(intermediates)
            # Without the `for_each`, nothing else says which files "${each.key}.json" has meant.
            for item in body or self._configuration.items(node):
                paths += self._reads.computed_names(node, item)
        return _combine(_hash(self._common, paths), [*parts, *map(self._chain, outside - members)])

    def files_behind(self, block: Node) -> dict[Path, bool]:
        """Return the files among a block's inputs, each with whether a function reads it."""
        files = (each for each in self.editable_inputs(block) if isinstance(each, Path))
        return {path: path in self._hashes.read_by_function for path in files}

    def names_directory(self, text: str) -> bool:
        """Return whether the fingerprints so far have hashed a directory for this string."""
        return f"{text}/" in self._reads.naming_files

    def computed_paths(self, block: Node) -> set[tuple[str, str]]:
        """Return module and pattern of a block's computed paths, if only they make it volatile."""
        found: set[tuple[str, str]] = set()
        for node in self._with_intermediates(block):
            own, _ = self._own(node)
            if own.varies or node in self._hashes.with_other_gaps:
                return set()
            for item in self._configuration.items(node) if own.gap else ():
                found.update((node.module, path) for _, path in item.files if ANY in path)
        return found

    def own_text(self, block: Node) -> bytes:
        """Hash a block's own text and its provider's settings, without its other inputs."""
        settings = sorted(self._own(node)[0].digest for node in self._configuring_provider(block))
        items = [
            (item.digest, self._pins(block.module, item.providers))
            for item in self._configuration.items(block)
        ]
        return _hash(self._common, block, items, settings)

    def settings(self, block: Node) -> bytes:
        """Hash the settings of a block's provider, including those from the environment."""
        digests = sorted(self._own(node)[0].digest for node in self._behind_provider(block))
        return _hash(self._common, digests)

    def has_constant_settings(self, block: Node) -> bool:
        """Return whether a block's provider reads only inputs that `settings` covers."""
        parts = (self._own(node)[0] for node in self._behind_provider(block))
        return not any(part.volatile or part.reads for part in parts)

    def settings_reads(self, block: Node) -> list[Edge]:
        """Return the attributes of resources and data sources that a block's provider reads."""
        items = self._behind_provider(block)
        return sorted({edge for node in items for edge in self._own(node)[0].reads})

    def editable_inputs(self, block: Node) -> set[Node | Path]:
        """Return the local values, variables and files whose edit can change a block."""
        nodes = self._with_intermediates(block)
        files = self._hashes.read_by(nodes)
        return {*files, *(node for node in nodes if node.kind in ("local", "var"))}

    @property
    def files(self) -> set[Path]:
        """Return the files that the fingerprints so far have read, or looked for."""
        return self._hashes.paths

    @property
    def patterns(self) -> set[Path]:
        """Return the absolute patterns of `fileset` that the fingerprints so far have searched."""
        return self._hashes.patterns

    def users_of_written_files(self) -> set[Node]:
        """Return the items that read a file which was written or added since they were hashed."""
        return self._hashes.users_of_written_files()

    def _configuring_provider(self, block: Node) -> set[Node]:
        """Return the items that configure a block's provider."""
        _, intermediates = self._own(block)
        providers = [node for node in intermediates if node.kind in _PROVIDER_KINDS]
        # A module call is left out, since its `for_each` does not change a provider's settings.
        return {each for node in providers for each in self._with_intermediates(node, "module")}

    def _behind_provider(self, block: Node) -> set[Node]:
        """Return those items, and all others from which their values may come."""
        items = self._configuring_provider(block)
        # A provider block may read the output of a keyed module, and so that module's `for_each`.
        for provider in [node for node in items if node.kind == "provider"]:
            items |= self._with_intermediates(provider)
        return items

    def _waits_for_indirect_changes(self, node: Node) -> bool:
        """Return whether even a change of an indirect dependency can defer a data source.

        That takes a condition in the block, or `depends_on` in it or in a module call around it.
        """
        configuration = self._configuration
        if configuration.fact(node, "condition") is not None:
            return True
        for block in (node, *map(parent, enclosing(node.module))):
            if any(item.waits_for for item in configuration.items(block)):
                return True
        return False

    def _hash_chain(self, start: Node) -> Fingerprint:
        """Return one fingerprint for an intermediate item and all those that it depends on."""
        found = self._with_intermediates(start)
        self._used |= found
        return _combine(b"", [self._own(node)[0] for node in sorted(found)])

    def _with_intermediates(self, start: Node, except_kind: str = "") -> set[Node]:
        found, todo = {start}, [start]
        while todo:
            _, intermediates = self._own(todo.pop())
            new = {node for node in set(intermediates) - found if node.kind != except_kind}
            found |= new
            todo += new
        return found

    def _hash_own(self, node: Node, items: Sequence[Item] = ()) -> tuple[Fingerprint, list[Node]]:
        """Return the fingerprint of an item alone, and the intermediate items that it refers to."""
        configuration = self._configuration
        module, kind = node.module, node.kind
        items = items or configuration.items(node)
        edges = configuration.edges(node, items=items)
        # The key of a `moved`, `import` or `removed` block is its position, which does not matter.
        inputs: list[object] = [module, kind if kind in STATEMENTS else node.key, edges]

        reads = []
        intermediates = []
        for dependency, attribute in edges:
            if attribute == ORDER:
                continue
            if shape := self._object_shape(dependency):
                reads.append((dependency, attribute))
                inputs.append(shape)
            else:
                intermediates.append(dependency)

        gap = self._add_items(node, items, inputs)
        if module:
            inputs.append(configuration.installed[module])
        elif kind == "var":
            inputs.append(self._variables.texts.get(node.name))
            gap = self._hashes.add(node, self._reads.of_value(node), inputs) or gap

        # Whether these items are valid depends on the existence of the blocks that they name.
        if kind in STATEMENTS:
            inputs.append([end in configuration for end in self._statements.ends[node].values()])
        elif kind == "argument":
            inputs.append(Node(node.called_module, f"var.{node.parameter}") in configuration)
        varies = self._volatile_kind(node, kind) or self._find_impure_call(node, items)
        return Fingerprint(_hash(inputs), tuple(reads), varies, gap), intermediates

    def _add_items(self, node: Node, items: Sequence[Item], inputs: list[object]) -> str | None:
        """Append an item with its overrides and files to `inputs`. Return why they may lack one."""
        add_files, gaps = partial(self._hashes.add, node, inputs=inputs), []
        # The dependents of a data source compare its values, so its directories need no hash.
        names_files = node.kind == "resource" or not self._volatile_kind(node, node.kind)
        for item in items:
            inputs += (item.digest, self._pins(node.module, item.providers))
            if item.facts or item.files:
                gaps.append(self._add_calls(node, item, inputs))
            if item.paths and names_files:
                gaps.append(add_files(self._reads.of_strings(node, item.paths)))
        if node in self._surroundings.settled:
            gaps.append(add_files(self._reads.of_argument(node)))
        elif node.kind == "resource" and self._is_always_planned(node.type):
            gaps.append(add_files(self._reads.of_provider(node)))
        return next(filter(None, gaps), None)

    def _find_impure_call(self, node: Node, items: Sequence[Item]) -> str | None:
        """Describe the call of a function whose result can differ although no file has changed."""
        for item in items if self._surroundings.has_clock else ():
            for function in item.impure_calls:
                return f"{show(node)} calls {function}()"
        return None

    def _volatile_kind(self, node: Node, kind: str) -> str | None:
        """Return the reason if an item's kind or type alone makes it volatile."""
        if node in self._surroundings.settled:
            return None
        if kind == "resource" and self._is_always_planned(node.type):
            is_listed = any(fnmatchcase(node.type, each) for each in self._surroundings.always_plan)
            if not is_listed and self._is_fixed_release(node):
                return None
            return "its resource type reads the clock, a file or a server, or is in always_plan"
        if kind == "data" and self._object_shape(node):
            return "it is a data source"
        if kind == "ephemeral":
            return f"{show(node)} is ephemeral"
        return None

    def _describe_object_shape(self, node: Node) -> object:
        """Return the settings that shape an object's value, or None for an intermediate item."""
        configuration = self._configuration
        if not node.is_object:
            return None
        only_computes = (
            node.key.startswith(PURE)
            and not self._waits_for_indirect_changes(node)
            and not self._is_always_planned(node.type)
        )
        if only_computes:
            return None
        pins = [self._pins(node.module, item.providers) for item in configuration.items(node)]
        return configuration.repetition(node), configuration.fact(node, "enabled"), pins

    def _hash_pins(self, module: str, providers: tuple[str, ...]) -> bytes:
        """Hash the lock file's entries for provider configurations such as "aws.west"."""
        sources = [
            self._configuration.providers.source(module, name.partition(".")[0])
            for name in providers
        ]
        pins = self._surroundings.providers
        return _hash([(name, pins.get(name)) for name in sources])

    def _may_read_files(self, module: str, function: str) -> bool:
        if function.startswith("provider::"):
            source = self._configuration.providers.source(module, function.split("::")[1])
            return default_name(source) == "local"
        # Terraform refuses file functions in such a template.
        return function == "templatestring" and self._configuration.is_tofu

    def _add_calls(self, node: Node, item: Item, inputs: list[object]) -> str | None:
        """Add the inputs of an item's function calls: files, and the checkout's location."""
        if item.fact("location") is not None:
            inputs.append(self._surroundings.location)
        gap = self._hashes.add(node, self._reads.of_calls(node, item), inputs)
        for function in item.impure_calls:
            if self._may_read_files(node.module, function):
                return f"{show(node)} calls {function}()"
        return gap


class Surroundings(Struct, frozen=True):
    """The inputs of a plan that are outside the configuration."""

    # Values that affect every block, such as Terraform's version.
    common: object
    # The directories that affect only blocks with `abspath`, `pathexpand` or `path.cwd`.
    location: object
    # The lock file's entries, by provider source.
    providers: Mapping[str, object]
    # The user's patterns of further volatile types.
    always_plan: Sequence[str]
    # Blocks whose kind or type does not make them volatile, because the caller accounts for it.
    settled: frozenset[Node] = frozenset()
    # Whether functions such as `timestamp` make a block volatile.
    has_clock: bool = True


def with_values(digest: bytes, values: Iterable[bytes]) -> bytes:
    """Return the digest of a block together with the values of the data sources that it reads."""
    return _hash(digest, list(values))


@cache
def _matcher(patterns: tuple[str, ...]) -> Callable[[str], object]:
    """Return a function that tests a name against shell patterns."""
    return cache(re.compile("|".join(map(translate, patterns))).match)


def _combine(prefix: bytes, parts: list[Fingerprint]) -> Fingerprint:
    """Merge fingerprints. The digest does not depend on their order."""
    digests, reads, varies, gap = [], set[Edge](), None, None
    for part in parts:
        digests.append(part.digest)
        reads.update(part.reads)
        varies, gap = varies or part.varies, gap or part.gap
    digests.sort()
    return Fingerprint(_hash(prefix, digests), tuple(sorted(reads)), varies, gap)


def _hash(*values: object) -> bytes:
    return blake2b(_encode(values), digest_size=16).digest()
