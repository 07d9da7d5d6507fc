"""Reduce the schemas of a provider's releases to the attributes that only the provider can set.

The result has the form of a cached schema's block, as sql/functions/drift/compare_values.sql reads
it. Only the catalog's generator needs this.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, TypeAlias

import msgspec

# A block or a nested type in the output of `terraform providers schema -json`.
_Block: TypeAlias = dict[str, Any]


def read_computed(documents: Iterable[str]) -> list[dict[str, Any]]:
    """Return the resource types that have such attributes, from the schemas of all releases."""
    releases: dict[tuple[str, str], list[_Block]] = defaultdict(list)
    for document in documents:
        for source, provider in msgspec.json.decode(document)["provider_schemas"].items():
            for name, schema in provider.get("resource_schemas", {}).items():
                releases[source, name].append(schema["block"])

    types = []
    for (source, name), blocks in sorted(releases.items()):
        if block := _reduce(blocks):
            types.append({"source": source, "type": name, "block": block})
    return types


def _reduce(releases: list[_Block]) -> _Block:
    """Keep what no release lets a configuration set. A state does not name its release."""
    is_computed: dict[str, bool] = {}
    nested: dict[str, list[tuple[str, _Block]]] = defaultdict(list)
    for block in releases:
        for name, attribute in block.get("attributes", {}).items():
            is_only_computed = attribute.get("computed", False) and not attribute.get("optional")
            is_computed[name] = is_computed.get(name, True) and is_only_computed
        for name in block.get("block_types", {}):
            is_computed[name] = False
        for name, nesting, inner in _nested_blocks(block):
            nested[name].append((nesting, inner))

    attributes, block_types = [], []
    for name in sorted(is_computed):
        nestings = {nesting for nesting, _ in nested[name]}
        if is_computed[name]:
            attributes.append({"name": name, "computed": True})
        elif len(nestings) == 1 and (part := _reduce([inner for _, inner in nested[name]])):
            block_types.append({"type_name": name, "nesting": nestings.pop(), "block": part})

    parts = {"attributes": attributes, "block_types": block_types}
    return {key: members for key, members in parts.items() if members}


def _nested_blocks(block: _Block) -> Iterator[tuple[str, str, _Block]]:
    for name, attribute in block.get("attributes", {}).items():
        if inner := attribute.get("nested_type"):
            yield name, inner["nesting_mode"].upper(), inner
    for name, block_type in block.get("block_types", {}).items():
        yield name, block_type["nesting_mode"].upper(), block_type["block"]
