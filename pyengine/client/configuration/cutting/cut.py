"""Choose the items to keep, so that a plan of the cut configuration is exact for a scope.

The scope's dependencies are kept, but must not change. Everything else is cut, which makes the plan
fast. Terraform gets a slice of the state with the same resources, so it does not take the cut
blocks for deleted ones.

`scratch` writes the result. If a cut could give another plan, FallbackError makes the planner use
the real directory.
"""

import os
import re
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from typing import Final

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.graph.statements import Statements
from pyengine.client.configuration.syntax.addresses import (
    Node,
    Target,
    is_root_output,
    node_of,
    show,
)
from pyengine.client.configuration.syntax.items import UNKNOWN_BLOCKS, FallbackError

# An output with more dependencies outside the scope is computed after the apply. Terraform would
# refresh each of those dependencies.
_OUTPUT_LIMIT: Final = 10


@dataclass(frozen=True)
class Scope:
    """The blocks and objects that a plan may change."""

    # Objects and root outputs, and any other items that Terraform is to evaluate.
    nodes: frozenset[Node]
    # Objects and outputs of the state that no file has any more.
    removed: frozenset[Node] = frozenset()
    # Dependencies that no reference shows, such as the provider blocks of removed objects.
    also: frozenset[Node] = frozenset()
    # Addresses that the nodes cannot express: instances, or blocks in a file that kl cannot read.
    targets: tuple[Target, ...] = ()
    # Of these nodes, only the instances in `targets` may change.
    partial: frozenset[Node] = frozenset()
    # The sources of the providers that the state names for the removed objects.
    sources: frozenset[str] = frozenset()
    # The plan only computes the values of `also`, and is never applied. So unknown syntax does not
    # prevent a cut. An unknown block is kept if a kept item names it, and any other use fails.
    only_evaluates: bool = False

    def has(self, address: str) -> bool:
        """Return whether the object at an address may change."""
        node = node_of(address)
        if node not in self.partial and (node in self.nodes or node in self.removed):
            return True
        return any(target.covers(address) for target in self.targets)

    def plus(self, nodes: AbstractSet[Node]) -> "Scope":
        """Return a wider scope."""
        return replace(self, nodes=self.nodes.union(nodes), partial=self.partial - nodes)


@dataclass(frozen=True)
class Cut:
    """The part of a configuration that is kept, and the slice of the state for it."""

    # All items that stay in the configuration.
    keep: set[Node]
    # The same without the root outputs, and without the items that only they need.
    needed: set[Node]
    # The next three are the arguments of kl.create_slice. These addresses may change.
    writes: set[Node]
    # The addresses of their dependencies.
    reads: set[Node]
    # The addresses that only outputs depend on.
    seen: set[Node]
    # The kept resources that inherit `create_before_destroy`, perhaps from a block that is cut.
    create_first: set[Node]
    # The names of the root outputs that use the scope, but are not planned.
    skipped_outputs: list[str]
    # Provider items that seem unused, but must not just vanish. See `_unused_providers`.
    unused_providers: set[Node]
    # As in `Scope`.
    only_evaluates: bool = False


def cut(
    configuration: Configuration,
    statements: Statements,
    scope: Scope,
    pinned: AbstractSet[Node] = frozenset(),
    outputs: Iterable[Node] = (),
) -> Cut:
    """Cut a configuration to a scope. Raises FallbackError.

    `pinned` has the dependencies whose pending changes the plan must leave out. Each of the root
    `outputs` is kept if it uses the scope, unless it would add a pinned node or too many others.
    """
    if configuration.unreadable:
        raise FallbackError(f"{configuration.unreadable[0]} cannot be read")
    if configuration.unknown and not scope.only_evaluates:
        raise FallbackError(configuration.unknown)
    # All root variables stay as they are declared, so that none has an invented value.
    start = [*scope.also, *_settings(configuration, ""), *configuration.root("var")]
    # Terraform stores all that a resource waits for, and later destroys in that order.
    keep = configuration.closure([node for node in scope.nodes if node.is_object], order=True)
    configuration.add_needs(
        keep, [*start, *(node for node in scope.nodes if not is_root_output(node))]
    )
    addresses = _complete(configuration, statements, keep, scope)
    needed = set(keep)
    configuration.add_needs(keep, scope.nodes)
    skipped = _add_outputs(configuration, keep, scope, pinned, outputs)
    everything = _complete(configuration, statements, keep, scope)
    unused_providers = _unused_providers(configuration, keep, scope)
    configuration.add_needs(keep, values_of_requirements(configuration, unused_providers))
    _refuse_unsafe(configuration, keep, scope)

    own = {node for node in scope.nodes if node.is_object} | scope.removed
    moved = {node for node in statements.connected(own) if node not in configuration}
    writes = statements.earlier(own) | moved | set(filter(is_root_output, keep))
    for check in (node for node in keep if node.kind == "check"):
        writes |= {check, Node(check.module, configuration.fact(check, "data") or check.key)}
    return Cut(
        keep=keep,
        needed=needed,
        writes=writes,
        reads=addresses - writes,
        seen=everything - addresses - writes,
        create_first=_forced_to_create_first(configuration, keep),
        skipped_outputs=skipped,
        unused_providers=unused_providers,
        only_evaluates=scope.only_evaluates,
    )


def _settings(configuration: Configuration, module: str) -> list[Node]:
    """Return the settings that every copy of a module has."""
    keys = configuration.module(module).keys("terraform")
    return [Node(module, key) for key in keys if key != UNKNOWN_BLOCKS]


def values_of_requirements(configuration: Configuration, nodes: Iterable[Node]) -> set[Node]:
    """Return the variables and local values that the entries of `required_providers` read.

    An unused entry stays in the copy, and its source or version may be computed.
    """
    required = (node for node in nodes if node.kind == "required")
    read = (other for node in required for other, _ in configuration.edges(node))
    return {node for node in read if node.kind in ("var", "local")}


def _complete(
    configuration: Configuration, statements: Statements, keep: set[Node], scope: Scope
) -> set[Node]:
    """Add the nodes that Terraform ties to the kept nodes without a reference.

    Returns every address at which the state may have their objects, before or after the apply.
    """
    size = -1
    addresses: set[Node] = set()
    while size != len(keep):
        size = len(keep)
        objects = [node for node in keep if node.is_object]
        addresses = statements.connected([*objects, *scope.removed])
        more = statements.about(addresses) | addresses
        for node in keep:
            kind = node.kind
            if kind == "module":
                more.update(_settings(configuration, node.called_module))
            elif kind == "argument":
                more |= {node.call, Node(node.called_module, f"var.{node.parameter}")}
            elif kind == "passed":
                local = node.parameter.partition(".")[0]
                more |= {node.call, Node(node.called_module, f"required.{local}")}
            more.update(end for end in statements.ends.get(node, {}).values() if end.key)
        configuration.add_needs(keep, [node for node in more if node in configuration])
    return addresses


def _unused_providers(configuration: Configuration, keep: set[Node], scope: Scope) -> set[Node]:
    """Return the blocks, requirements and `providers` entries that no kept block seems to use.

    Only those for a provider that a kept block has. If one were missing and used after all,
    Terraform would silently configure that provider from the environment. With a computed source,
    any provider may be the one that a kept block has.
    """
    providers = configuration.providers
    sources = set(scope.sources)
    for node in keep:
        for item in configuration.items(node):
            for name in item.providers:
                sources.add(providers.source(node.module, name.partition(".")[0]))
    kept_modules = ["", *(call.called_module for call in keep if call.kind == "module")]
    unused, may_be_any = set(), providers.has_computed_source
    for module in kept_modules:
        for key in configuration.module(module).keys("provider", "required", "passed"):
            node = Node(module, key)
            is_in_cut_call = node.kind == "passed" and node.call not in keep
            may_be_used = may_be_any or providers.source_of(node) in sources
            if node not in keep and not is_in_cut_call and may_be_used:
                unused.add(node)
    return unused


def _add_outputs(
    configuration: Configuration,
    keep: set[Node],
    scope: Scope,
    pinned: AbstractSet[Node],
    outputs: Iterable[Node],
) -> list[str]:
    """Keep the root outputs that use the scope. Return those that are left alone."""
    skipped = []
    known = set(keep)
    for output in outputs:
        needs = configuration.closure([output])
        if output in known or needs.isdisjoint(scope.nodes):
            continue
        more = needs - known
        if len(more) > _OUTPUT_LIMIT or more & pinned:
            skipped.append(output.name)
        else:
            keep |= needs
    return skipped


def _forced_to_create_first(configuration: Configuration, keep: set[Node]) -> set[Node]:
    """Find the kept resources that Terraform replaces in the other order because of something cut.

    A resource with `create_before_destroy` forces that on all that it depends on.
    """
    declared = set()
    for node, value in _create_first_settings(configuration).items():
        if value != "true":
            raise FallbackError(f"{show(node)} computes create_before_destroy")
        declared.add(node)
    if declared <= keep and not any(node.kind == "module" for node in keep):
        return set()
    kept = {node for node in keep - declared if node.kind == "resource"}
    forced = configuration.closure(declared, order=True) & kept
    # Keeping too much is safe, but changing the order is not. So a guessed reference is not enough.
    if forced and (unsure := forced - configuration.closure(declared, order=True, guesses=False)):
        raise FallbackError(f"{show(min(unsure))} may inherit create_before_destroy")
    return forced


def find_created_first(configuration: Configuration, *, guesses: bool) -> set[Node]:
    """Return the resources that set or inherit `create_before_destroy`.

    With `guesses`, a computed setting and a guessed reference count, too.
    """
    settings = _create_first_settings(configuration)
    declared = [node for node, value in settings.items() if guesses or value == "true"]
    reached = configuration.closure(declared, order=True, guesses=guesses)
    return {node for node in reached if node.kind == "resource"}


def _create_first_settings(configuration: Configuration) -> dict[Node, str | None]:
    """Return the expression of each `create_before_destroy` that is not simply false."""
    settings = {}
    for module in configuration.modules:
        for file in configuration.module(module).files:
            for node in (Node(module, key) for key in file.create_before_destroy):
                value = configuration.fact(node, "create_before_destroy")
                if value != "false":
                    settings[node] = value
    return settings


def find_encryption(configuration: Configuration) -> str | None:
    """Say where OpenTofu has settings for the encryption of the state, if anywhere."""
    if configuration.is_tofu and re.search(r"\bstate\b", os.environ.get("TF_ENCRYPTION", "")):
        return "TF_ENCRYPTION encrypts the state"
    if configuration.fact(Node("", "terraform.encryption"), "state") is not None:
        return "the configuration encrypts the state"
    return None


def is_changing_encryption(configuration: Configuration) -> bool:
    """Return whether the state's encryption may have a `fallback`, as while it gets another key."""
    if find_encryption(configuration) is None:
        return False
    texts = [text for _, text in configuration.module("").texts_of("terraform.encryption")]
    return any(b"fallback" in text for text in [*texts, os.environb.get(b"TF_ENCRYPTION", b"")])


def _refuse_unsafe(configuration: Configuration, keep: set[Node], scope: Scope) -> None:
    """Raise FallbackError for a construct that a cut plan could get wrong."""
    if reason := find_encryption(configuration):
        raise FallbackError(reason)
    for node in sorted(keep):
        if node.kind == "action":
            raise FallbackError(f"{show(node)} is an action")
        if node.kind == "import" and node.module:
            raise FallbackError(f"{show(Node(node.module))} has an import block")
        if reason := configuration.find_uncuttable(node):
            raise FallbackError(f"{show(node)} {reason}")
        if node.kind == "provider" and not configuration.providers.is_empty(node):
            for other in sorted(configuration.closure([node]) & scope.nodes):
                if other.kind == "resource":
                    raise FallbackError(f"{show(node)} reads {show(other)}, which is in the scope")
