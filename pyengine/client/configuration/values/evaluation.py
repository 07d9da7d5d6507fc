"""Compute values without Terraform, such as the URLs of states and the paths of files.

This is the tracer (`tracing`) without its sources. A known value is exactly Terraform's, unless
Terraform rejects the configuration. Any other is UNKNOWN, and so is whatever depends on a resource,
a data source, the workspace or the shell's directory.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from copy import copy
from typing import Final, Self

from pyengine.client.configuration.graph.bodies import read_body
from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax import terms
from pyengine.client.configuration.syntax.addresses import Node, parent
from pyengine.client.configuration.syntax.arguments import to_native
from pyengine.client.configuration.syntax.conversion import UNKNOWN, Value, convert
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.values.tracing.definitions import Definitions
from pyengine.client.configuration.values.tracing.evaluator import Evaluator
from pyengine.client.configuration.values.tracing.files import Files
from pyengine.client.configuration.values.tracing.scopes import ModuleInstance, Scope
from pyengine.client.configuration.values.tracing.traced import (
    Entry,
    Traced,
    beginning_of,
    collection_of,
    constant,
    in_order,
    known,
    plain,
)
from pyengine.client.configuration.values.variables import Variables
from pyengine.errors import KilolockError
from pyengine.hcl import literals

__all__ = ["UNKNOWN", "Value", "Values"]

# A larger `count` is treated as unknown.
_MAX_COUNT: Final = 1000
# The tracer's budget is spent, values nest too deeply, or a module is not installed.
_GIVES_UP: Final = (FallbackError, RecursionError, KilolockError)
_UNKNOWN_ENTRY: Final = Entry(Traced(UNKNOWN), known(Traced(UNKNOWN)))


class Values:
    """Evaluates expressions in one instance of a module, or of a block in that module."""

    def __init__(
        self,
        configuration: Configuration,
        variables: Variables,
        module: str = "",
        given: Mapping[str, Value] | None = None,
    ) -> None:
        """`given` replaces values by address, such as "var.region".

        In another module than the root module, it must have all variables.
        """
        self.configuration = configuration
        files = Files(configuration, configuration.directory)
        definitions = Definitions(configuration, variables)
        self.scope = _Scope(configuration, definitions, files, call=ModuleInstance(module))
        self.scope.assign(given or {})
        self.evaluator = self.scope.evaluator

    def of(self, expression: terms.Term | str | None) -> Value:
        """Return the value of an expression. A collection can have UNKNOWN inside."""
        if expression is None:  # the block lacks this argument
            return None
        term = terms.parse(expression) if isinstance(expression, str) else expression
        with suppress(*_GIVES_UP):
            return plain(self.evaluator.value(term))
        return UNKNOWN

    def beginning_of(self, term: terms.Term) -> str | None:
        """Return the text with which a string certainly begins, or None if it may be empty."""
        with suppress(*_GIVES_UP):
            return beginning_of(self.evaluator.value(term))
        return None

    def of_body(self, body: literals.Body) -> dict[str, Value]:
        """Return the arguments of a block that `pyengine.hcl.literals` has read."""
        texts = body.expressions or {
            name: to_native(value) for name, value in body.literals().items() if name != "//"
        }
        return {name: self.of(text) for name, text in texts.items()}

    def instances_of(self, block: Node, *, with_absent: bool = False) -> Iterator[Self]:
        """Yield the values in each instance of a block, in each instance of its module.

        `self` must be the root module's values. Unknown keys count as one instance, in which `each`
        and `count` are UNKNOWN. `with_absent` adds the keys that may not exist, and gives a block
        without keys one such unknown instance.
        """
        for module in self.in_module(block.module, with_absent=with_absent):
            for evaluator in module.scope.instances(block, with_absent=with_absent):
                yield self._moved(module.scope, evaluator)

    def in_module(self, module: str, *, with_absent: bool = False) -> Iterator[Self]:
        """Yield the values in each instance of a module. See `instances_of`."""
        if not module:
            yield self
            return
        for caller in self.instances_of(parent(module), with_absent=with_absent):
            yield caller.entered(parent(module))

    def before_expansion(self, module: str) -> Self:
        """Return the values in a module as `init` has them: without `each` and `count`.

        `self` must be the root module's values. What is known here holds for every instance.
        """
        if not module:
            return self
        return self.before_expansion(parent(module).module).entered(parent(module))

    def iterations(self, loop: terms.For) -> list[Self]:
        """Return the values in at least all iterations of a `for`, whatever its condition says."""
        with suppress(*_GIVES_UP):
            over = self.evaluator.budget.spend(self.evaluator.value(loop.collection))
            found = self.evaluator.iterations(loop, collection_of(over, "list"))
            return [self._moved(self.scope, evaluator) for _, evaluator in found]
        unknown = self.evaluator.binding(dict.fromkeys(loop.names, Traced(UNKNOWN)))
        return [self._moved(self.scope, unknown)]

    def source_of(self, module: str) -> tuple[Value, Value]:
        """Return `source` and `version` of a module's call, each a string or UNKNOWN.

        `self` must be the root module's values. A call without a version has "".
        """
        call = read_body(self.configuration, parent(module))
        values = self.before_expansion(parent(module).module)
        source, version = (values.of(call.get(name)) for name in ("source", "version"))
        version = "" if version is None else version
        return (
            source if isinstance(source, str) else UNKNOWN,
            version if isinstance(version, str) else UNKNOWN,
        )

    def entered(self, call: Node) -> Self:
        """Return the values in the module that this instance of a call makes."""
        scope = self.scope.inside(call, self.evaluator)
        return self._moved(scope, scope.evaluator)

    def _moved(self, scope: "_Scope", evaluator: Evaluator) -> Self:
        moved = copy(self)
        moved.scope, moved.evaluator = scope, evaluator
        return moved


class _Scope(Scope):
    """A scope that assumes no plan: its backend may have workspaces, and its keys are unknown."""

    def assign(self, values: Mapping[str, Value]) -> None:
        self._values.update({address: constant(value) for address, value in values.items()})

    def instances(self, block: Node, *, with_absent: bool) -> list[Evaluator]:
        entries: list[Entry | None] = [_UNKNOWN_ENTRY]
        with suppress(*_GIVES_UP):
            entries = list(self._entries(block, with_absent=with_absent))
        if with_absent and not entries:
            entries = [_UNKNOWN_ENTRY]
        return [self._instance(block, entry) for entry in entries]

    def inside(self, call: Node, caller: Evaluator) -> "_Scope":
        instance = ModuleInstance(call.called_module, evaluator=caller)
        return _Scope(self._configuration, self._definitions, self._files, call=instance)

    def _entries(self, block: Node, *, with_absent: bool) -> Iterator[Entry | None]:
        loop = self.loop(block)
        if loop is None:
            yield None
        elif self._configuration.repetition(block) == "for_each":
            for entry in in_order(collection_of(loop, "map")):
                yield entry if entry.is_certain or with_absent else _UNKNOWN_ENTRY
        elif type(count := convert(plain(loop), "number")) is int and count <= _MAX_COUNT:
            yield from (Entry(Traced(index), known(Traced(index))) for index in range(count))
        else:
            yield _UNKNOWN_ENTRY

    def _resolve(self, address: str) -> Traced:
        if address in ("terraform.workspace", "path.cwd") or address.startswith("data."):
            return Traced(UNKNOWN)
        return super()._resolve(address)
