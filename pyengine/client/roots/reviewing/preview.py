"""Preview a root module: plan it against the planned outputs of the root modules that it reads.

An ordinary plan would read the stored outputs, and miss the effects of the upstream changes. So
`preview` takes these steps:

1. Write a local state file with the planned outputs of each upstream state (`PlannedState`).
2. Copy the configuration. An override file makes each remote state block read such a file if its
   address is the URL of one of those states.
3. A state cannot hold unknown values, so the file has null in their place. Rewrite each reference
   to `data.terraform_remote_state.NAME` to `local.kl_preview_of_NAME`, which adds them again.
4. Plan the copy, and take the generated names out of Terraform's output.

The copy and its plan file are then deleted, so a preview can never be applied.

The functions at the end convert the values of a plan file. There, a type is Terraform's JSON form,
such as "string" or ["list", "string"], and an unknown value is a msgpack `ExtType`.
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

from pyengine.client.configuration.cutting.cut import Cut, Scope, cut
from pyengine.client.configuration.cutting.scratch import UNKNOWN, Scratch
from pyengine.client.configuration.graph.bodies import Body, body_in
from pyengine.client.configuration.syntax.addresses import Node, is_root_output
from pyengine.client.configuration.syntax.directory import ModuleDirectory
from pyengine.client.configuration.syntax.items import FallbackError
from pyengine.client.configuration.syntax.native_syntax import NativeFile, edited
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.preparing.runs import Runs
from pyengine.client.planning.rounds import scratch_checks
from pyengine.client.planning.rounds.one_round import PlanFailedError, Round, Workplace
from pyengine.client.planning.rounds.relaying import texts_of_plan
from pyengine.client.roots.outcome import Output
from pyengine.client.terraform.backend import RECORD
from pyengine.client.text import encode_json
from pyengine.hcl.quoting import quoted

Json = Any
# Receives a finished plan, and the function that runs `show -json` on it.
SaveJson = Callable[[Round, Callable[[], bytes]], None]

# In an expression, this stands for the outputs in a local state file, until that file has a block.
_KNOWN_OUTPUTS: Final = "\0"
_FILE: Final = "~kl_preview.tf"
_OVERRIDE: Final = "~kl_preview_override.tf"
_JSON_STRING: Final = re.compile(rb'"(?:[^"\\]|\\.)*"')
_REFERENCE: Final = re.compile(rb"\bdata\s*\.\s*terraform_remote_state\s*\.\s*([\w\x80-\xff-]+)")


class PlannedState:
    """The outputs that a state will have once its plan is applied."""

    def __init__(self, stored: Mapping[str, Json], changes: Mapping[str, Output]) -> None:
        """Lay the planned `changes` over the `stored` outputs, a result of kl.stored_outputs."""
        # The outputs as a state file has them, with null for each unknown part.
        self.outputs = dict(stored)
        # For each output with unknown parts, an HCL expression for its whole value.
        self.unknown: dict[str, str] = {}
        for name, output in changes.items():
            self.outputs.pop(name, None)
            value_type, value = _type_and_value(output.typed)
            if value is not None:  # a state has no null outputs
                known = _known_parts(value_type, value)
                self.outputs[name] = {
                    "value": known,
                    "type": value_type,
                    "sensitive": output.is_sensitive,
                }
                reference = f"{_KNOWN_OUTPUTS}[{quoted(name)}]"
                if expression := _with_unknown(value_type, value, reference):
                    self.unknown[name] = expression

    def document(self) -> bytes:
        """Return a state with the known values."""
        state = {"version": 4, "serial": 1, "lineage": "preview", "outputs": self.outputs}
        return encode_json(state)


def changed_outputs(module: RootModule, last: Round) -> dict[str, Output]:
    """Return the outputs that a plan changes."""
    outputs = {}
    for change in last.plan.changes:
        if is_root_output(change.node):
            value = None if change.actions == ("delete",) else change.after
            sensitive = module.configuration.fact(change.node, "sensitive")
            outputs[change.node.name] = Output(value, is_sensitive=sensitive not in (None, "false"))
    return outputs


def preview(
    module: RootModule,
    flags: Sequence[str],
    nodes: Sequence[Node],
    states: Mapping[str, PlannedState],
    save_json: SaveJson | None,
) -> tuple[Round, dict[str, str]]:
    """Plan a whole root. Return the plan, and each file that it has read in place of a URL.

    `nodes` are the remote state blocks that may read those states. `save_json` is called while
    the plan file exists. Raises FallbackError if a copy cannot stand in for the real directory,
    and PlanFailedError if Terraform fails.
    """
    configuration = module.configuration
    everything = Scope(frozenset(), also=frozenset(configuration.nodes()))
    whole = cut(configuration, module.statements, everything)
    with (
        tempfile.TemporaryDirectory(prefix="kl-") as copy_directory,
        tempfile.TemporaryDirectory(prefix="kl-") as state_directory,
    ):
        copy = Scratch(configuration, whole, set(), Path(copy_directory).resolve())
        paths = [Path(state_directory, f"{number}.tfstate") for number in range(len(states))]
        for number, state in enumerate(states.values()):
            paths[number].write_bytes(state.document())

        for name in {node.module for node in nodes}:
            _redirect(copy, module, [node for node in nodes if node.module == name], states, paths)

        shutil.copy(module.binary.data / RECORD, copy.data)
        try:
            last = _plan(module, copy, whole, flags, save_json)
        except PlanFailedError as exc:
            raise PlanFailedError(_as_written(exc.output)) from None

    # A block that has read a local state file has the path of that file in its `config`.
    configs = []
    for node in nodes:
        configs += [values.get("config") for values in last.plan.state.values(node)]
    config_text = repr(configs)
    return last, {
        str(path): url for url, path in zip(states, paths, strict=True) if str(path) in config_text
    }


def _plan(
    module: RootModule,
    copy: Scratch,
    whole: Cut,
    flags: Sequence[str],
    save_json: SaveJson | None,
) -> Round:
    """Plan the copy, and check that it behaves as the real directory would."""
    scratch_checks.before_plan(module.configuration, whole, copy)
    copy.shadow.seal()

    # Keep the plan file inside the copy, so that both are deleted together.
    real_runs = module.runs
    module.runs = Runs(copy.data, module.state)
    run = module.runs.new()
    try:
        # The copy has no slice of its own, and no other types than the real configuration.
        texts = partial(texts_of_plan, module, module.configuration, module.state.slice_name)
        workplace = Workplace(module, run, [*flags, "-lock=false"], copy, texts=texts)
        workplace.plan()
        last = workplace.read()
        if save_json:
            save_json(last, workplace.show)
    finally:
        module.runs.abandon(run)
        module.runs = real_runs

    if copy.redirected and copy.shadow.synchronize():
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
    """Make some remote state blocks, all of one module, return the planned outputs."""
    configuration = root.configuration
    module = nodes[0].module
    module_path = copy.copy_of(module)
    names = {node.name.encode() for node in nodes}
    for file in configuration.module(module).files:
        path = module_path / file.name
        path.write_bytes(_rewritten(path.read_bytes(), names, is_json=file.is_json))
    if not module:
        copy.require_unseen(_FILE)
        copy.require_unseen(_OVERRIDE)

    # The arguments of the copy, whose paths and references are rewritten.
    directory = ModuleDirectory(module_path, None, tofu=root.binary.is_tofu)
    overrides = [_override(node, body_in(directory, node.key)) for node in nodes]
    values = [_replacement(node, configuration.repetition(node)) for node in nodes]
    (module_path / _OVERRIDE).write_text("\n".join(overrides), "utf-8")
    (module_path / _FILE).write_text("\n".join([*_tables(states, paths), *values]), "utf-8")


def _rewritten(source: bytes, names: set[bytes], *, is_json: bool) -> bytes:
    """Return a file in which references to the named remote state blocks go to local values."""
    found = [match for match in _REFERENCE.finditer(source) if match[1] in names]
    if is_json:  # plain strings and depends_on have no interpolation
        templates = [string.span() for string in _JSON_STRING.finditer(source) if b"{" in string[0]]
        found = [match for match in found if _is_inside(match.start(), templates)]
    elif found:  # the same text in a comment or a plain string is no reference
        starts = set(NativeFile(source).starts)
        found = [match for match in found if match.start() in starts]
    return edited(source, [(*match.span(), b"local.kl_preview_of_" + match[1]) for match in found])


def _is_inside(offset: int, spans: Sequence[tuple[int, int]]) -> bool:
    return any(start < offset < end for start, end in spans)


def _tables(states: Mapping[str, PlannedState], paths: Sequence[Path]) -> list[str]:
    """Return the HCL of two lookup tables, and of the blocks that they need.

    `local.kl_preview_paths` maps the URL of each state to its local file.
    `local.kl_preview_unknown` maps that file to its outputs with unknown parts.
    """
    blocks = []
    files = []
    unknown = ['"" = {}']  # for a block that reads none of the files
    for number, (url, state) in enumerate(states.items()):
        path = quoted(str(paths[number]))
        name = f"kl_preview_{number}"
        files.append(f"{quoted(url)} = {path}")
        outputs = f"data.terraform_remote_state.{name}.outputs"
        elements = (f"{quoted(key)} = {text}" for key, text in state.unknown.items())
        unknown.append(f"{path} = {{ {', '.join(elements)} }}".replace(_KNOWN_OUTPUTS, outputs))

        has_known_parts = any(_KNOWN_OUTPUTS in text for text in state.unknown.values())
        if has_known_parts:
            blocks.append(
                f'data "terraform_remote_state" "{name}" {{\n'
                f'backend = "local"\nconfig = {{ path = {path} }}\n}}'
            )
    return [
        *blocks,
        f"locals {{\nkl_preview_paths = {{ {', '.join(files)} }}",
        f"kl_preview_unknown = {{ {', '.join(unknown)} }}\n}}",
    ]


def _override(node: Node, given: Body) -> str:
    """Return the override that points a remote state block to the local file for its address.

    Without such a file, the block keeps its `given` arguments. Terraform itself evaluates the
    address, so this works for every instance and any expression.
    """
    backend, config = (f"({given.text(name)}\n)" for name in ("backend", "config"))
    path = f'lookup(local.kl_preview_paths, try(tostring({config}.address), ""), "")'
    # `config` is chosen by an index, because both results of a conditional must have one type.
    return (
        f'data "terraform_remote_state" "{node.name}" {{\n'
        f'backend = {path} == "" ? {backend} : "local"\n'
        f'config = [{config}, {{ path = {path} }}][{path} == "" ? 0 : 1]\n}}\n'
    )


def _replacement(node: Node, repetition: str) -> str:
    """Return the local value that stands for a remote state block, with its unknown outputs added.

    `repetition` is "count", "for_each" or "". In the HCL, `d` is one instance of the block. Its
    `backend` and `config` become unknown, because the override may have replaced the real ones.
    """
    path = 'try(nonsensitive(d.config.path), d.config.path, "")'
    key = f'contains(values(local.kl_preview_paths), {path}) ? {path} : ""'
    outputs = f"merge(d.outputs, local.kl_preview_unknown[{key}])"
    instance = f"merge(d, {{ backend = {UNKNOWN}, config = {UNKNOWN}, outputs = {outputs} }})"
    value = {
        "": f"[for d in [{node.key}] : {instance}][0]",
        "count": f"[for d in {node.key} : {instance}]",
        "for_each": f"{{ for k, d in {node.key} : k => {instance} }}",
    }[repetition]
    return f"locals {{\nkl_preview_of_{node.name} = {value}\n}}\n"


def _type_and_value(typed: Json) -> tuple[Json, Json]:
    """Return the type and the value of a dynamic value in a plan file."""
    if isinstance(typed, list):
        return msgspec.json.decode(typed[0]), typed[1]
    return "dynamic", typed


def _elements(value_type: Json, value: Json) -> list[tuple[Json, Json, Json]]:
    """Return the key, the type and the value of each element of a collection."""
    has_type_per_element = value_type[0] in ("object", "tuple")
    pairs = value.items() if isinstance(value, dict) else enumerate(value)
    elements = []
    for key, element in pairs:
        element_type = value_type[1][key] if has_type_per_element else value_type[1]
        elements.append((key, element_type, element))
    return elements


def _known_parts(value_type: Json, value: Json) -> Json:
    """Return a value as a state has it, with null for each unknown part."""
    if value is None or isinstance(value, ExtType):
        return None
    if value_type == "dynamic":
        value_type, value = _type_and_value(value)
        return {"value": _known_parts(value_type, value), "type": value_type}
    if isinstance(value, float) and not value.is_integer():
        return value  # a state has its shortest form, not all digits of the binary fraction
    if isinstance(value_type, str):
        return Decimal(value) if value_type == "number" else value
    elements = {
        key: _known_parts(element_type, element)
        for key, element_type, element in _elements(value_type, value)
    }
    return elements if isinstance(value, dict) else list(elements.values())


def _with_unknown(value_type: Json, value: Json, known: str) -> str | None:
    """Return an HCL expression for a value with unknown parts, or None if it has none.

    `known` refers to the same value in the local state file. For a list whose second element is
    unknown, the result is `[KNOWN[0], jsondecode(timestamp())]`.
    """
    if value_type == "dynamic":
        value_type, value = _type_and_value(value)
    if isinstance(value, ExtType):
        return UNKNOWN
    if value is None or isinstance(value_type, str):
        return None

    expressions = {}
    has_unknown = False
    for key, element_type, element in _elements(value_type, value):
        index = quoted(key) if isinstance(key, str) else key
        reference = f"{known}[{index}]"
        expression = _with_unknown(element_type, element, reference)
        if expression:
            has_unknown = True
        expressions[key] = expression or reference

    if not has_unknown:
        return None
    if value_type[0] == "set":  # its unknown elements may turn out to be equal
        return UNKNOWN
    if isinstance(value, dict):
        elements = (f"{quoted(key)} = {text}" for key, text in expressions.items())
        return f"{{ {', '.join(elements)} }}"
    return f"[{', '.join(expressions.values())}]"
