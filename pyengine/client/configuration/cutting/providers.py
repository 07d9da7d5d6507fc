"""Let Terraform evaluate provider blocks, whose arguments `kl refresh` needs to start providers.

A plan does not show the values in a provider block. So for each block, this module adds a
`terraform_data` resource with the same arguments to a temporary copy of the configuration.
refreshing/configured/provider_blocks.py plans that copy, and reads the values from the plan.
"""

import re
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import Any, Final

import msgspec

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.addresses import Node, show
from pyengine.client.configuration.syntax.arguments import read_arguments
from pyengine.client.configuration.syntax.directory import File
from pyengine.client.configuration.syntax.items import OBJECTS, FallbackError
from pyengine.client.configuration.syntax.json_syntax import JsonElement, JsonFile
from pyengine.client.configuration.syntax.native_syntax import (
    NativeElement,
    NativeFile,
    blank,
    edited,
)
from pyengine.provider.lockfile import LOCK_FILE

Json = Any

_ADDED: Final = "zz_kl_providers.tf.json"
# Arguments for Terraform itself.
_META: Final = frozenset({"alias", "version", "for_each", "//"})
_PROVIDER_KINDS: Final = ("provider", "required", "meta", "passed")
_APPLYING: Final = re.compile(rb"(?<![\w.-])(?:terraform|tofu)\s*\.\s*applying(?![\w-])")
_AS_NULL: Final = re.compile(rb"(ephemeralasnull\s*\()\s*(var\.[\w-]+)\s*\)")
_IN_INTERPOLATION: Final = re.compile(rb'(?<![$%])[$%]\{[^"{}]*\Z')


def find_problem(configuration: Configuration, block: Node) -> str | None:
    """Return why a plan cannot have the values of a provider block."""
    todo, seen = [block], {block}
    for node in todo:
        if node.kind == "ephemeral":
            return f"it needs {show(node)}, which is an ephemeral resource"
        # A resource or data source passes no ephemeral value on.
        if not node.is_object:
            needed = {other for other, _ in configuration.edges(node)} - seen
            seen |= needed
            todo += sorted(needed)
    return None


def add_resources(copy: Configuration, blocks: Mapping[str, Node]) -> dict[str, dict[str, Json]]:
    """Write a `terraform_data` resource for each provider block into a copy of a configuration.

    The keys of `blocks` become the names of the resources. Returns the arguments of each block
    under the same key, in Terraform's JSON syntax. Raises FallbackError if a value could differ
    from Terraform's.
    """
    found: dict[str, dict[str, Json]] = {}
    added: dict[str, dict[str, Json]] = {}
    for name, node in blocks.items():
        written: dict[str, Json] = {}
        for element in _elements(copy, node):  # override files replace arguments one by one
            written |= read_arguments(element)
        found[name] = {key: value for key, value in written.items() if key not in _META}
        for_each = {key: written[key] for key in ("for_each",) if key in written}
        added.setdefault(node.module, {})[name] = {"input": found[name], **for_each}
    _simplify(copy)
    for module, resources in added.items():
        text = msgspec.json.encode({"resource": {"terraform_data": resources}})
        (copy.module(module).path / _ADDED).write_bytes(text)
    return found


def _elements(configuration: Configuration, node: Node) -> Iterator[NativeElement | JsonElement]:
    """Yield a provider block and then its overrides."""
    directory = configuration.module(node.module)
    for file in directory.files_of(node.key):
        source = _without_ephemeral_expressions(configuration, node.module, file)
        for item in file.items("provider"):
            if item.key == node.key and file.is_json:
                yield from (
                    block for block in JsonFile(source).elements() if block.start == item.start
                )
            elif item.key == node.key:
                yield from NativeFile(source[item.start : item.end]).elements()


def _without_ephemeral_expressions(copy: Configuration, module: str, file: File) -> bytes:
    """Return a file in which `terraform.applying` and `ephemeralasnull` have their results.

    The length of each expression stays the same, so the file's offsets remain valid.
    """
    source = copy.module(module).sources[file.name]
    if b"applying" not in source and b"ephemeralasnull" not in source:
        return source
    native = None if file.is_json else NativeFile(source)
    text = native.text if native else source

    def is_code(start: int) -> bool:
        return start in native.starts if native else bool(_IN_INTERPOLATION.search(text, 0, start))

    edits = [
        (*match.span(), b"false".ljust(len(match[0])))
        for match in _APPLYING.finditer(text)
        if is_code(match.start())
    ]
    for match in _AS_NULL.finditer(text):
        declarations = copy.items(Node(module, match[2].decode()))
        if is_code(match.start(2)) and any(item.fact("ephemeral") for item in declarations):
            edits.append((*match.span(1), b"(true ? null :".ljust(len(match[1]))))
    # Whether any other argument is ephemeral cannot be seen once the variables are ordinary.
    if re.search(rb"ephemeralasnull\s*\(", edited(text, edits)) and _has_ephemeral_values(copy):
        raise FallbackError("it needs ephemeralasnull of more than an ephemeral variable")
    return edited(source, edits)


def _has_ephemeral_values(copy: Configuration) -> bool:
    return _occurs_in_files(copy, rb"\b(?:ephemeral|applying)\b")


def _occurs_in_files(copy: Configuration, pattern: bytes) -> bool:
    for module in copy.modules:
        if any(re.search(pattern, source) for source in copy.module(module).sources.values()):
            return True
    return False


def _simplify(copy: Configuration) -> None:
    """Let ephemeral variables and outputs be sensitive ones, which a plan can hold.

    If the values need no provider, remove all of them: loading a schema can take seconds.
    """
    has_resources = bool(copy.nodes(*OBJECTS, "ephemeral"))
    needs_providers = has_resources or _occurs_in_files(copy, rb"provider\s*::")
    if not needs_providers:  # Terraform hashes every provider in the lock file, even an unused one
        (copy.directory / LOCK_FILE).unlink(missing_ok=True)
    for module in copy.modules:
        directory = copy.module(module)
        for file in directory.files:
            unused = () if needs_providers else file.items(*_PROVIDER_KINDS)
            ranges = {(item.start, item.end) for item in unused}
            path = directory.path / file.name
            path.unlink()  # a file that was added meanwhile is a link to the real one
            source = _without_ephemeral_expressions(copy, module, file)
            path.write_bytes(_rewrite(file, source, ranges))


def _rewrite(file: File, source: bytes, removed: AbstractSet[tuple[int, int]]) -> bytes:
    """Return a file without the `removed` ranges, and with `sensitive` in place of `ephemeral`."""
    edits = []
    may_have_ephemeral_variable = any(item.fact("ephemeral") for item in file.items("var"))
    may_have_ephemeral_output = "output" in file.keys and b"ephemeral" in source
    if may_have_ephemeral_variable or may_have_ephemeral_output:
        for block in (JsonFile(source) if file.is_json else NativeFile(source)).elements():
            members = block.members() if block.name in ("variable", "output") else []
            flags = [member for member in members if member.name in ("ephemeral", "sensitive")]
            if any(flag.name == "ephemeral" and flag.value == "true" for flag in flags):
                first, *others = flags
                line = b'"sensitive": true' if file.is_json else b"sensitive = true"
                edits.append((first.start, first.end, line))
                # In JSON, a comment keeps the commas valid.
                nothing = b'"//": ""' if file.is_json else b""
                edits += [(flag.start, flag.end, nothing) for flag in others]
    if file.is_json:
        edits += JsonFile(source).without({start for start, _ in removed}) if removed else []
    else:
        edits += [blank(source, start, end) for start, end in removed]
    return edited(source, edits)
