"""Find the states that one terraform_remote_state block can read, and point it at Kilolock.

One block can read many states: it may have `for_each`, use variables, or be in a module that
several root modules call. It is rewritten only when all those states have switched to Kilolock. kl
learns of them in three ways:

1. A state has a *record* of the arguments that the block had at the last apply.
2. kl evaluates the arguments with the variables that the repository's files give.
3. Where those leave a value open, kl looks for imports that fit the argument's template, such as
   "${var.env}/net.tfstate".

A pipeline, or a module's caller in another repository, may still pass other values. So an argument
that depends on a variable or on `each` stays in the new address.

Here, a *source* is a set of the old backend's arguments, some of which may be unknown.
`remote_state_switch` calls `add_use` for each use of the block in a root module, and then
`rewrite`.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final

from pyengine.client.configuration.files.checkout import Checkout
from pyengine.client.configuration.graph.bodies import Body, body_in
from pyengine.client.configuration.syntax.addresses import Node
from pyengine.client.configuration.syntax.native_syntax import NativeElement
from pyengine.client.configuration.values.evaluation import UNKNOWN, Values
from pyengine.client.migration.sources.service_locations import (
    locations_read,
    recorded_location,
)
from pyengine.client.migration.sources.store import state_url
from pyengine.client.migration.switch.addresses import (
    Target,
    as_lookup,
    as_template,
    pattern_of,
)
from pyengine.client.migration.switch.files import ConfigurationFile
from pyengine.client.migration.switch.imports import Imports
from pyengine.client.migration.switch.sources import ARGUMENTS, BUCKETS, KEYS, SourceState
from pyengine.client.migration.switch.unswitched import CannotSwitchError, Cause
from pyengine.hcl.quoting import quoted
from pyengine.settings.state_url import names_state

# Stands for a missing argument. It is no valid expression, so its value is unknown.

# A reference to an argument of the block named %s, as in data.terraform_remote_state.net[0].config.
_ARGUMENT_REFERENCE: Final = (
    rb"\.terraform_remote_state\.%s(?:\[(?:[^][]|\[[^]]*\])*\]|\.[*\d]+)?"
    rb"\s*\.(workspace|config|backend)(?![\w-])"
)


@dataclass
class RemoteStateBlock:
    """One block, with its instances in all root modules that use it."""

    file: ConfigurationFile
    name: str
    imports: Imports
    # An override file changes the block.
    is_overridden: bool = False
    # Why its backend cannot be rewritten.
    problem: str = ""
    # Its `backend` argument is an expression.
    has_computed_backend: bool = False
    # A state records what the block read at its last apply.
    has_records: bool = False
    # For each use with an old backend, the arguments that no input can change. The others are
    # unknown.
    constants: list[SourceState] = field(default_factory=list)
    # The states that the block reads, according to the records or the files.
    resolved: list[SourceState] = field(default_factory=list)
    # The instances for which neither tells the state.
    unresolved: list[SourceState] = field(default_factory=list)
    # What it may read in HCP Terraform or GitLab, as service_locations.py writes it.
    service_locations: set[str] = field(default_factory=set)

    def add_use(
        self, variants: Sequence[Checkout], node: Node, rows: Sequence[Mapping[str, Any]]
    ) -> None:
        """Add the instances that the block has at one address of a root module.

        `variants` has the root module once for each of its states, with that state's variables.
        `rows` has those states' records of the block, from kl.external_state_reads.
        """
        root = variants[0]  # all variants have the same files
        module = root.module(node.module)
        expressions = body_in(module, node.key)
        unknown_inputs = dict.fromkeys(module.keys("var"), UNKNOWN)
        without_inputs = Values(root, root.variables, node.module, given=unknown_inputs)
        instances = _instances(variants, node)

        backend = without_inputs.of(expressions.get("backend"))
        is_old_backend = backend in list(ARGUMENTS)  # a list, since the value may be unhashable
        is_rewritable = is_old_backend and re.fullmatch(r'"\w+"', expressions.text("backend"))
        if not is_rewritable:
            self._note_other_backend([values for _, values in instances], expressions, rows)
            self.service_locations.update(filter(None, map(recorded_location, rows)))
            for checkout in variants:
                self.service_locations |= locations_read(checkout, node)
            return
        self._note_argument_references(module.sources.values())

        constants = _evaluate_source(backend, root, without_inputs, expressions)
        self.constants.append(constants)

        records = []
        for row in rows:
            record = SourceState.recorded(row, root.directory)
            # A record from before an edit of the block does not fit it.
            if record and not record.unknown and self._fits(record, constants):
                records.append(record)
        self.resolved += records
        self.has_records |= bool(records)

        for checkout, values in instances:
            source = _evaluate_source(backend, checkout, values, expressions)
            if source.unknown:
                if not any(self._fits(known, source) for known in records):
                    self.unresolved.append(source)
            elif not records or not self._is_unused_default(source, expressions):
                self.resolved.append(source)

    @property
    def origins(self) -> set[str]:
        """Return the locations that the block is known to read."""
        return set(map(self.imports.locate, self.resolved))

    @property
    def possible_origins(self) -> set[str]:
        """Return also the imports that it may read with values that kl does not know."""
        return self.origins | self._possible_imports.keys()

    def rewrite(self, switched: Collection[str], staying: Collection[str]) -> None:
        """Add the edits to the block's file, or raise CannotSwitchError.

        `switched` has the origins of the states that use Kilolock after the switch. `staying` has
        those of this repository's root modules that do not. Any other import that only fits the
        block's templates is ignored, because it may be abandoned.
        """
        self._require_understood()

        sources = [(self.imports.locate(source), source) for source in self.resolved]
        for origin, source in self._possible_imports.items():
            is_used = origin in switched or (origin in staying and not self.has_records)
            if is_used and self.imports.locate(source) == origin:
                sources.append((origin, source))

        if not sources:
            raise CannotSwitchError("it matches no state that has switched", Cause.UPSTREAM)
        for origin, _ in sources:
            state = self.imports.state_at(origin)
            if origin not in switched:
                raise CannotSwitchError(
                    f"it can read {state}, which has not switched yet", Cause.UPSTREAM
                )

        self.file.require_handwritten()
        members = self.file.remote_state_arguments(self.name)
        config = members.get("config")
        if config is None or (isinstance(config, NativeElement) and config.is_block):
            raise CannotSwitchError("it has no config argument")
        targets = [(source, self.imports.url(origin)) for origin, source in sources]
        self.file.replace_remote_state(members, self._address(targets, switched))

    def _note_argument_references(self, module_texts: Iterable[bytes]) -> None:
        """Set `problem` if the module reads an argument of the block that a rewrite changes."""
        reference = re.compile(_ARGUMENT_REFERENCE % re.escape(self.name).encode())
        for text in module_texts:
            if found := reference.search(text):
                self.problem = f"its module refers to its {found[1].decode()}, which would change"

    def _note_other_backend(
        self,
        instances: Sequence[Values],
        expressions: Body,
        rows: Sequence[Mapping[str, Any]],
    ) -> None:
        """Set `problem`, unless every instance may already read Kilolock."""
        for values in instances:
            backend = values.of(expressions.get("backend"))
            config = values.of(expressions.get("config"))
            url = config.get("address") if isinstance(config, dict) else None
            if isinstance(url, str):
                is_other_server = not names_state(url)
            else:
                # The rows list only the reads of backends other than Kilolock.
                is_other_server = any(row["backend"] == "http" for row in rows)

            if not isinstance(backend, str) or backend in ARGUMENTS:
                self.problem = "its backend is an expression"
                self.has_computed_backend = True
            elif backend != "http":
                self.problem = f"its backend is {backend}, which kl does not rewrite"
            elif is_other_server and not names_state(expressions.text("config")):
                self.problem = "its backend is an http server other than Kilolock"

    def _is_unused_default(self, source: SourceState, expressions: Body) -> bool:
        """Return whether the files select no import, so the pipeline must pass other values."""
        if "for_each" in expressions or "count" in expressions:
            return False  # the source may be a new instance, which has no record yet
        return self.imports.locate(source) not in self.imports.states_by_origin

    def _require_understood(self) -> None:
        """Raise CannotSwitchError if the block has a problem, or kl cannot list its states."""
        if self.problem:
            raise CannotSwitchError(self.problem)
        if self.is_overridden:
            raise CannotSwitchError("an override file changes it")
        for source in self.unresolved:
            if not self._is_searchable(source):
                reason = f"its {source.unknown[0]} cannot be evaluated, and no state records it"
                raise CannotSwitchError(reason, Cause.UNKNOWN_VALUE)

    @property
    def _possible_imports(self) -> dict[str, SourceState]:
        """Return the imports that fit the block where no record tells its state, by origin."""
        if self.has_records:
            return self._fitting_imports(self.unresolved)
        return self._fitting_imports([*self.unresolved, *self._searchable_uses])

    @property
    def _searchable_uses(self) -> list[SourceState]:
        """Return those `constants` whose varying arguments can be looked up among the imports."""
        return [
            source for source in self.constants if source.unknown and self._is_searchable(source)
        ]

    def _is_searchable(self, source: SourceState) -> bool:
        """Return whether enough of a source is known to look up the rest among the imports.

        An unknown key needs a template with constant text: `key = var.key` would fit the whole
        bucket. Only an S3 bucket may be unknown, because other states are imported from local
        copies, whose paths need not tell the bucket.
        """
        may_be_unknown = {"workspace"}
        key_argument = KEYS[source.backend]
        if source.backend != "local" and self._patterns.get(key_argument, ".*") != ".*":
            may_be_unknown.add(key_argument)
        if source.backend == "s3":
            may_be_unknown.update(BUCKETS["s3"])
        return may_be_unknown.issuperset(source.unknown)

    def _fitting_imports(self, sources: Sequence[SourceState]) -> dict[str, SourceState]:
        """Return the imports that some sources can name, by origin."""
        patterns = dict(self._patterns)
        if patterns.get("key", "").startswith(".*"):
            # A leading interpolation stands for a directory, and must not match env:/WORKSPACE.
            patterns["key"] = f"(?!env:/){patterns['key']}"
        if "bucket" in patterns:
            patterns["bucket"] = patterns["bucket"].replace(".*", "[^/]*")

        found = {}
        for source in sources:
            for match in self.imports.matching(source, patterns):
                found[match.origin] = match.source
        return found

    def _fits(self, record: SourceState, source: SourceState) -> bool:
        """Return whether a record has a source's known values, and fits the others' templates."""
        if record.backend != source.backend:
            return False
        for name, value in source.values.items():
            if value is None:
                if not re.fullmatch(self._patterns.get(name, ".*"), record.values[name] or ""):
                    return False
            elif value != record.values[name]:
                return False
        return True

    @cached_property
    def _patterns(self) -> dict[str, str]:
        """Return a regular expression for the possible values of each of the `_expressions`."""
        return {name: pattern_of(text) for name, text in self._expressions.items()}

    @cached_property
    def _expressions(self) -> dict[str, str]:
        """Return the text of `workspace` and of each argument in `config`, except in JSON files."""
        members = self.file.remote_state_arguments(self.name)
        found = [*members["config"].members()] if "config" in members else []
        if "workspace" in members:
            found.append(members["workspace"])
        return {
            member.name: self.file.expression(member)
            for member in found
            if isinstance(member, NativeElement)
        }

    def _address(self, targets: Sequence[Target], switched: Collection[str]) -> list[str]:
        """Return the lines of the new `address`: a constant, a template, or a lookup in a map."""
        urls = {url for _, url in targets}
        depends_on_inputs = any(source.unknown for source in self.constants)
        if len(urls) == 1 and not depends_on_inputs:
            return [quoted(urls.pop())]

        varying = self._varying_expressions()
        key_argument = KEYS[self.constants[0].backend]
        if list(varying) == [key_argument]:
            # The template may also select the switched states that the old key could select.
            allowed = list(targets)
            for source in self._fitting_imports(self._searchable_uses).values():
                origin = self.imports.locate(source)
                if origin in switched:
                    allowed.append((source, self.imports.url(origin)))
            all_urls = [state_url(self.imports.server, name) for name in self.imports.statuses]
            if template := as_template(key_argument, varying[key_argument], allowed, all_urls):
                return [template]
        return as_lookup(varying, targets)

    def _varying_expressions(self) -> dict[str, str]:
        """Return the text of each argument that depends on an input, or differs between uses.

        Raises CannotSwitchError if that text cannot be copied into the new address.
        """
        varying = {}
        for name, value in self.constants[0].values.items():
            if value is None or any(source.values[name] != value for source in self.constants):
                expression = self._expressions.get(name)
                if expression is None or "\n" in expression:
                    reason = f"its {name} varies, and is not a one-line expression in a .tf file"
                    raise CannotSwitchError(reason)
                varying[name] = expression
        return varying


def _instances(variants: Sequence[Checkout], node: Node) -> list[tuple[Checkout, Values]]:
    """Return the values in each instance of a block, in each variant of its root module."""
    # A block with `count = 0` counts once, because it may be enabled later.
    return [
        (checkout, values)
        for checkout in variants
        for values in Values(checkout, checkout.variables).instances_of(node, with_absent=True)
    ]


def _evaluate_source(
    backend: str, checkout: Checkout, values: Values, expressions: Body
) -> SourceState:
    """Evaluate a block's `config` and `workspace`."""
    config, workspace = (values.of(expressions.get(name)) for name in ("config", "workspace"))
    if not isinstance(config, dict):
        # If the whole config is unknown or null, then so is each argument.
        config = dict.fromkeys(ARGUMENTS[backend], config)
    return SourceState.of(backend, checkout.directory, config | {"workspace": workspace})
