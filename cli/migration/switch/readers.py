"""Find the states that a terraform_remote_state block can read, and rewrite it.

A pipeline may set variables to other values than the files do. So an expression that depends on
a root variable stays in the new address, and all states that it can select must have switched.
The arguments of a module stay, too, because it may have callers in other repositories.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from cli.configuration.addresses import Node
from cli.configuration.checkout import Checkout
from cli.configuration.evaluation import UNKNOWN, Values, arguments
from cli.configuration.syntax import NativeElement
from cli.migration.store import STATE_FILE, state_url
from cli.migration.switch.files import ConfigurationFile
from cli.migration.switch.imports import ARGUMENTS, Imports, LeftError, SourceState
from pyengine.quoting import quoted

# A quoted template: the text before its first interpolation, the rest, and the text after the last.
_TEMPLATE: Final = re.compile(r'"([^"\\$%]*)((?:[^"\\$%]*\$\{[^{}~"]*\})+)([^"\\$%]*)"')
_INPUT: Final = re.compile(r"\b(?:var|local)\.")


@dataclass
class RemoteStateBlock:
    """One block, with its instances in all root modules that use it.

    general: the instances with the root variables unknown. actual: with the values that files
    give them. is_unknown: the backend of an instance cannot be evaluated.
    """

    file: ConfigurationFile
    name: str
    is_overridden: bool = False
    is_unknown: bool = False
    is_in_module: bool = False
    general: list[SourceState] = field(default_factory=list)
    actual: list[SourceState] = field(default_factory=list)

    def add_use(self, variants: Sequence[Checkout], node: Node) -> None:
        """Add the block's instances in a root module. variants: the root with each variable set."""
        first = variants[0]
        self.is_in_module |= bool(node.module)
        unknown = dict.fromkeys(first.module("").keys("var"), UNKNOWN)
        general = list(self._sources(first, Values(first, first.variables, known=unknown), node))
        actual = general
        if any(source.unknown for source in general):
            roots = ((each, Values(each, each.variables)) for each in variants)
            actual = [source for root in roots for source in self._sources(*root, node)] or general
        self.general += general
        self.actual += actual

    def targets(self, imports: Imports) -> list[SourceState]:
        """Return the states that the block is known to read, and the imports that it may read."""
        found = [source for source in self.actual if not source.unknown]
        is_open = len(found) < len(self.actual)
        patterns = {name: _pattern(text) for name, text in self._expressions().items()}
        # Otherwise `key = var.key` would stand for the whole bucket.
        is_narrow = patterns.get("key", ".*") != ".*"
        for source in (source for source in self.general if source.unknown):
            if is_open or (source.backend == "s3" and (is_narrow or source.values["key"])):
                found += [each for each in imports.like(source) if _fits(each, source, patterns)]
        return found

    def rewrite(self, imports: Imports, switched: Collection[str]) -> None:
        """Add the edits. switched: the old locations of the switched states. Raises LeftError."""
        self._require_understood()
        targets = self.targets(imports)
        if not targets:
            raise LeftError("it matches no imported state")
        for target in targets:
            state = imports.state_at(target.location)
            if target.location not in switched:
                raise LeftError(f"it can read {state}, which has not switched yet")
        members = self.file.reader(self.name)
        if "config" not in members:
            raise LeftError("it has no config argument")
        self.file.replace_reader(members, self._address(targets, imports))

    def _sources(self, checkout: Checkout, root: Values, node: Node) -> Iterator[SourceState]:
        given = arguments(checkout.module(node.module), node.key)
        is_literal = re.fullmatch(r'"\w+"', given.get("backend", ""))
        for module in root.in_module(node.module, with_disabled=True):
            for values in list(module.instances(given)) or [module]:  # it may be enabled later
                backend, config, workspace = (
                    values.of(given.get(name, "null"))
                    for name in ("backend", "config", "workspace")
                )
                if not isinstance(backend, str) or (backend in ARGUMENTS and not is_literal):
                    self.is_unknown = True
                if isinstance(backend, str) and backend in ARGUMENTS:
                    if not isinstance(config, dict):
                        config = dict.fromkeys(ARGUMENTS[backend], config)
                    yield SourceState.of(
                        backend, checkout.directory, config | {"workspace": workspace}
                    )

    def _require_understood(self) -> None:
        if self.is_unknown:
            raise LeftError("its backend is an expression")
        if self.is_overridden:
            raise LeftError("an override file changes it")
        is_narrow = _pattern(self._expressions().get("key", "")) != ".*"
        for source in self.actual:
            for name in source.unknown:
                if source.backend == "local" or not (
                    name == "workspace" or (name == "key" and is_narrow)
                ):
                    raise LeftError(
                        f"its {name} cannot be evaluated; if it needs a variable, set TF_VAR_NAME,"
                        " or declare a [[root]] with var_files in .kl.toml"
                    )

    def _expressions(self) -> dict[str, str]:
        """Return the arguments that are written out in native syntax."""
        members = self.file.reader(self.name)
        found = [*members["config"].members()] if "config" in members else []
        found += [members["workspace"]] if "workspace" in members else []
        return {each.name: each.expression for each in found if isinstance(each, NativeElement)}

    def _address(self, targets: Sequence[SourceState], imports: Imports) -> list[str]:
        """Return the lines of an expression: a constant, a template, or a lookup in a map."""
        urls = [imports.url(target.location) for target in targets]
        expressions = self._expressions()
        varying = [
            name
            for name, value in self.general[0].values.items()
            if value is None
            or any(source.values[name] != value for source in self.general)
            or (self.is_in_module and _INPUT.search(expressions.get(name, "")))
        ]
        is_open = any(source.unknown for source in self.general) or (self.is_in_module and varying)
        if len(set(urls)) == 1 and not is_open:
            return [quoted(urls[0])]
        for name in varying:
            if "\n" in expressions.get(name, "\n"):
                raise LeftError(
                    f"its {name} varies, and is not a one-line expression in a .tf file"
                )
        selectors = [" ".join(each.values[name] or "" for name in varying) for each in targets]
        table = dict(zip(selectors, urls, strict=True))
        if [table[selector] for selector in selectors] != urls:
            raise LeftError("its arguments select different states in different root modules")
        if varying == ["key"] and (template := _as_template(expressions["key"], table)):
            # Another value must not select a state that came from elsewhere.
            others = {state_url(imports.server, name) for name in imports.statuses} - set(urls)
            if not any(re.fullmatch(_pattern(template), url) for url in others):
                return [template]
        # cli.configuration.evaluation must be able to evaluate the selector.
        if "workspace" in varying:  # null means the default one
            expressions["workspace"] = f'coalesce({expressions["workspace"]}, "default")'
        selector = ", ".join(expressions[name] for name in varying)
        selector = selector if len(varying) == 1 else f'join(" ", [{selector}])'
        width = max(len(quoted(key)) for key in table)
        rows = [f"  {quoted(key):<{width}} = {quoted(url)}" for key, url in sorted(table.items())]
        return ["{", *rows, f"}}[{selector}]"]


def _pattern(expression: str) -> str:
    """Return a regular expression for the values of an expression."""
    if not _TEMPLATE.fullmatch(expression):
        return ".*"
    return ".*".join(map(re.escape, re.split(r"\$\{[^{}]*\}", expression[1:-1])))


def _fits(candidate: SourceState, source: SourceState, patterns: Mapping[str, str]) -> bool:
    if source.backend == "local":  # many paths name one file
        return True
    key, prefix = candidate.values["key"] or "", candidate.values["workspace_key_prefix"]
    if re.match(r"\.\*.", patterns.get("key", "")) and key.startswith(f"{prefix}/"):
        return False  # a leading variable stands for a directory, not for env:/WORKSPACE
    return all(
        re.fullmatch(patterns.get(name, ".*"), candidate.values[name] or "")
        if value is None
        else value == candidate.values[name]
        for name, value in source.values.items()
    )


def _as_template(key: str, urls: Mapping[str, str]) -> str | None:
    """Return the key's template as an address, if that gives the right URL for each key."""
    if not (match := _TEMPLATE.fullmatch(key)):
        return None
    before, middle, after = match.groups()
    ending = after.removesuffix(f"/{STATE_FILE}").removesuffix(".tfstate")
    starts = set()
    for value, url in urls.items():
        rest = value.removeprefix(before).removesuffix(after) + ending
        starts.add(url.removesuffix(rest) if url.endswith(rest) else None)
    start = starts.pop()
    return None if starts or start is None else f'"{start}{middle}{ending}"'
