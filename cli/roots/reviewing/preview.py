"""Plan a root module against the planned outputs of the root modules that it reads.

In a private copy of its configuration, each `terraform_remote_state` with such an address reads a
local state that has the planned values and their types. A state cannot hold unknown values, so
references go through a local value that adds them. The copy and its plan file are then deleted.
"""

import re
import shutil
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from msgpack import ExtType

from cli.configuration.addresses import Node, is_root_output
from cli.configuration.cut import Cut, Scope, cut
from cli.configuration.directory import ModuleDirectory
from cli.configuration.evaluation import arguments
from cli.configuration.items import FallbackError
from cli.configuration.scratch import Scratch
from cli.configuration.syntax import NativeFile, edited
from cli.output import encode_json
from cli.planning import scratch_checks
from cli.planning.relaying import texts_of_plan
from cli.planning.root_module import RootModule
from cli.planning.rounds import PlanFailedError, Round, Workplace
from cli.planning.runs import Runs
from cli.roots.outcome import Output
from cli.terraform.backend import RECORD
from pyengine.quoting import quoted

Json = Any

_UNKNOWN: Final = "jsondecode(timestamp())"  # of any type, at plan time
_FILE: Final = "~kl_preview.tf"
_OVERRIDE: Final = "~kl_preview_override.tf"
_REFERENCE: Final = re.compile(rb"\bdata\s*\.\s*terraform_remote_state\s*\.\s*([\w\x80-\xff-]+)")


class PlannedState:
    """The outputs of a state after a plan. unknown: expressions for those with unknown parts."""

    def __init__(self, stored: Mapping[str, Json], changes: Mapping[str, Output]) -> None:
        """stored: as kl.read_outputs returns them."""
        self.outputs = dict(stored)
        self.unknown: dict[str, str] = {}
        for name, output in changes.items():
            self.outputs.pop(name, None)
            kind, value = _split(output.typed)
            if value is not None:  # a state has no null outputs
                known = _known(kind, value)
                self.outputs[name] = {
                    "value": known,
                    "type": kind,
                    "sensitive": output.is_sensitive,
                }
                if expression := _with_unknown(kind, value, f"\0[{quoted(name)}]"):
                    self.unknown[name] = expression

    def document(self) -> bytes:
        """Return a state with the known values."""
        state = {"version": 4, "serial": 1, "lineage": "preview", "outputs": self.outputs}
        return encode_json(state)


def changed_outputs(module: RootModule, last: Round) -> dict[str, Output]:
    """Return the outputs that a plan changes."""
    return {
        change.node.name: Output(
            None if change.actions == ("delete",) else change.after,
            module.configuration.fact(change.node, "sensitive") not in (None, "false"),
        )
        for change in last.plan.changes
        if is_root_output(change.node)
    }


def preview(
    module: RootModule,
    flags: Sequence[str],
    nodes: Sequence[Node],
    states: Mapping[str, PlannedState],
    save_json: Callable[[bytes], None] | None,
) -> tuple[Round, set[str]]:
    """Plan all of a root module. Return the plan, and the URLs of `states` that it has read.

    nodes: the data sources that may read them. save_json: gets the output of `show -json`. Raises
    FallbackError and PlanFailedError.
    """
    configuration = module.configuration
    everything = Scope(frozenset(), also=frozenset(configuration.nodes()))
    whole = cut(configuration, module.statements, everything)
    with (
        tempfile.TemporaryDirectory(prefix="kl-") as place,
        tempfile.TemporaryDirectory(prefix="kl-") as others,
    ):
        copy = Scratch(configuration, whole, set(), Path(place).resolve())
        paths = [Path(others, f"{number}.tfstate") for number in range(len(states))]
        for number, state in enumerate(states.values()):
            paths[number].write_bytes(state.document())
        for name in {node.module for node in nodes}:
            _redirect(copy, module, [node for node in nodes if node.module == name], states, paths)
        shutil.copy(module.binary.data / RECORD, copy.data)
        try:
            last = _plan(module, copy, whole, flags, save_json)
        except PlanFailedError as exc:
            raise PlanFailedError(_as_written(exc.output)) from None
    read = repr([values.get("config") for n in nodes for values in last.plan.state.values(n)])
    return last, {url for url, path in zip(states, paths, strict=True) if str(path) in read}


def _plan(
    module: RootModule,
    copy: Scratch,
    whole: Cut,
    flags: Sequence[str],
    save_json: Callable[[bytes], None] | None,
) -> Round:
    scratch_checks.before_plan(module.configuration, whole, copy)
    copy.mirror.seal()
    real, module.runs = module.runs, Runs(copy.data, module.state)  # the plan file stays inside
    run = module.runs.new()
    try:
        # The copy has no slice of its own, and no other types than the real configuration.
        texts = partial(texts_of_plan, module, module.configuration, module.state.slice_name)
        workplace = Workplace(module, run, [*flags, "-lock=false"], copy, texts=texts)
        workplace.plan()
        last = workplace.read()
        if save_json:
            save_json(workplace.show())
    finally:
        module.runs.abandon(run)
        module.runs = real
    if copy.redirected and copy.mirror.synchronize():
        raise FallbackError("an external program creates files during the plan")
    scratch_checks.after_plan(module.configuration, whole, copy, last.plan)
    return replace(last, output=_as_written(last.output))


def _as_written(output: bytes) -> bytes:
    """Remove the preview's generated names from Terraform's messages."""
    output = re.sub(rb"(?m)^.*data\.terraform_remote_state\.kl_preview_\d+: Read.*\n", b"", output)
    return output.replace(b"local.kl_preview_of_", b"data.terraform_remote_state.")


def _redirect(
    copy: Scratch,
    root: RootModule,
    nodes: Sequence[Node],
    states: Mapping[str, PlannedState],
    paths: Sequence[Path],
) -> None:
    """Make some data sources, all of one module, return the planned outputs."""
    configuration, module = root.configuration, nodes[0].module
    place, names = copy.copy_of(module), {node.name.encode() for node in nodes}
    for file in configuration.module(module).files:
        path = place / file.name
        path.write_bytes(_rewritten(path.read_bytes(), names, is_json=file.is_json))
    if not module:
        copy.require_unseen(_FILE)
        copy.require_unseen(_OVERRIDE)
    # The arguments of the copy, whose paths and references are rewritten.
    directory = ModuleDirectory(place, None, tofu=root.binary.is_tofu)
    overrides = [_override(node, arguments(directory, node.key)) for node in nodes]
    values = [_replacement(node, configuration.repetition(node)) for node in nodes]
    (place / _OVERRIDE).write_text("\n".join(overrides), "utf-8")
    (place / _FILE).write_text("\n".join([*_tables(states, paths), *values]), "utf-8")


def _rewritten(source: bytes, names: set[bytes], *, is_json: bool) -> bytes:
    """Rewrite references to the named data sources to their replacements."""
    found = [match for match in _REFERENCE.finditer(source) if match[1] in names]
    if is_json:  # plain strings and depends_on have no interpolation
        templates = [m.span() for m in re.finditer(rb'"(?:[^"\\]|\\.)*"', source) if b"{" in m[0]]
        found = [m for m in found if any(start < m.start() < end for start, end in templates)]
    elif found:
        starts = set(NativeFile(source).starts)
        found = [match for match in found if match.start() in starts]
    return edited(source, [(*match.span(), b"local.kl_preview_of_" + match[1]) for match in found])


def _tables(states: Mapping[str, PlannedState], paths: Sequence[Path]) -> list[str]:
    """Return the blocks that have the path of each local state, and its unknown values."""
    blocks, files, unknown = [], [], ['"" = {}']
    for number, (url, state) in enumerate(states.items()):
        path, name = quoted(str(paths[number])), f"kl_preview_{number}"
        files.append(f"{quoted(url)} = {path}")
        outputs = f"data.terraform_remote_state.{name}.outputs"
        elements = (f"{quoted(key)} = {text}" for key, text in state.unknown.items())
        unknown.append(f"{path} = {{ {', '.join(elements)} }}".replace("\0", outputs))
        if "\0" in "".join(state.unknown.values()):
            blocks.append(
                f'data "terraform_remote_state" "{name}" {{\n'
                f'backend = "local"\nconfig = {{ path = {path} }}\n}}'
            )
    return [
        *blocks,
        f"locals {{\nkl_preview_paths = {{ {', '.join(files)} }}",
        f"kl_preview_unknown = {{ {', '.join(unknown)} }}\n}}",
    ]


def _override(node: Node, given: Mapping[str, str]) -> str:
    """Terraform evaluates the address, so this works for every instance and any expression."""
    backend, config = (f"({given.get(name, 'null')}\n)" for name in ("backend", "config"))
    path = f'lookup(local.kl_preview_paths, try(tostring({config}.address), ""), "")'
    return (
        f'data "terraform_remote_state" "{node.name}" {{\n'
        f'backend = {path} == "" ? {backend} : "local"\n'
        f'config = [{config}, {{ path = {path} }}][{path} == "" ? 0 : 1]\n}}\n'
    )


def _replacement(node: Node, repetition: str) -> str:
    """Return the local value that stands for a data source."""
    path = 'try(nonsensitive(d.config.path), d.config.path, "")'
    key = f'contains(values(local.kl_preview_paths), {path}) ? {path} : ""'
    outputs = f"merge(d.outputs, local.kl_preview_unknown[{key}])"
    one = f"merge(d, {{ backend = {_UNKNOWN}, config = {_UNKNOWN}, outputs = {outputs} }})"
    value = {
        "": f"[for d in [{node.key}] : {one}][0]",
        "count": f"[for d in {node.key} : {one}]",
        "for_each": f"{{ for k, d in {node.key} : k => {one} }}",
    }[repetition]
    return f"locals {{\nkl_preview_of_{node.name} = {value}\n}}\n"


def _split(typed: Json) -> tuple[Json, Json]:
    """Return the type and the value of a dynamic value in a plan file."""
    if isinstance(typed, list):
        return msgspec.json.decode(typed[0]), typed[1]
    return "dynamic", typed


def _elements(kind: Json, value: Json) -> list[tuple[Json, Json, Json]]:
    """Return the key, the type and the value of each element of a collection."""
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    return [(k, kind[1][k] if kind[0] in ("object", "tuple") else kind[1], v) for k, v in pairs]


def _known(kind: Json, value: Json) -> Json:
    """Return a value as a state has it, with null for each unknown part."""
    if value is None or isinstance(value, ExtType):
        return None
    if kind == "dynamic":
        kind, value = _split(value)
        return {"value": _known(kind, value), "type": kind}
    if isinstance(value, float) and not value.is_integer():
        return value  # a state has its shortest form, not all digits of the binary fraction
    if isinstance(kind, str):
        return Decimal(value) if kind == "number" else value
    elements = {key: _known(inner, each) for key, inner, each in _elements(kind, value)}
    return elements if isinstance(value, dict) else list(elements.values())


def _with_unknown(kind: Json, value: Json, known: str) -> str | None:
    """Return an expression that adds the unknown parts to `known`, or None if there are none."""
    if kind == "dynamic":
        kind, value = _split(value)
    if isinstance(value, ExtType):
        return _UNKNOWN
    if value is None or isinstance(kind, str):
        return None
    parts = {}
    for key, inner, each in _elements(kind, value):
        path = f"{known}[{quoted(key) if isinstance(key, str) else key}]"
        parts[key] = (_with_unknown(inner, each, path), path)
    if not any(expression for expression, _ in parts.values()):
        return None
    if kind[0] == "set":  # its unknown elements may turn out to be equal
        return _UNKNOWN
    if isinstance(value, dict):
        elements = (f"{quoted(key)} = {text or path}" for key, (text, path) in parts.items())
        return f"{{ {', '.join(elements)} }}"
    return f"[{', '.join(text or path for text, path in parts.values())}]"
