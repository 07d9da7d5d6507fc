"""The blocks and settings of Terraform's and OpenTofu's own language that kl understands.

Anything else is a typo or newer syntax, and could change the meaning of any block. It is
*unknown*, and never counts as absent:

- A scoped plan falls back to the real directory, and nothing is skipped (`Configuration.unknown`).
- A refresh lets the binary evaluate a provider block, with the unknown blocks only if it uses them.
  values/provider_sources.py says which provider a block with a computed source belongs to.
- A review names the unknown values, and binds the files that they may come from
  (files/unknown_files.py).
"""

from collections.abc import Iterable, Iterator
from typing import Final

from pyengine.client.configuration.syntax.element import Element
from pyengine.client.configuration.syntax.expressions import is_template
from pyengine.client.configuration.syntax.items import STATEMENTS, Item

# The number of labels of each kind of block.
LABELS: Final = {
    **dict.fromkeys(("resource", "data", "ephemeral", "action"), 2),
    **dict.fromkeys(("variable", "output", "module", "provider", "check", "provider_meta"), 1),
    **dict.fromkeys(("locals", "terraform", "language", *STATEMENTS), 0),
}
# The members of other blocks are arguments of a provider or a module, or local values.
_SETTINGS: Final = {
    "terraform": "required_version required_providers provider_meta backend cloud encryption",
    "language": "edition compatible_with",
    "variable": "type default description validation sensitive nullable ephemeral const deprecated",
    "output": "value type description sensitive ephemeral depends_on precondition deprecated",
    "check": "data assert",
    "moved": "from to",
    "import": "to id identity for_each provider",
    "removed": "from lifecycle provisioner connection",
    "lifecycle": "create_before_destroy prevent_destroy ignore_changes replace_triggered_by"
    " precondition postcondition action_trigger enabled destroy",
    "requirement": "source version configuration_aliases",
}
_KNOWN: Final = {kind: frozenset(names.split()) for kind, names in _SETTINGS.items()}


def find_unknown(blocks: Iterable[Element], items: Iterable[Item]) -> Iterator[tuple[int, str]]:
    """Describe what kl does not know in a file, each with the offset of its block or item."""
    for block in blocks:
        yield from ((block.start, repr(name)) for name in _unknown_names(block))
    for item in items:
        if item.facts:
            yield from ((item.start, f"the function {name}") for name in item.unknown_calls)
            if is_template(item.fact("source") or ""):
                yield item.start, f"the computed source of {item.key.removeprefix('required.')}"


def _unknown_names(block: Element) -> Iterator[str]:
    """Yield the names in a top-level element that kl does not know."""
    is_top_level_type = block.name in LABELS and block.name != "provider_meta"
    if not is_top_level_type or not block.is_block:
        yield block.name
    elif block.name != "locals" and (block.name in _KNOWN or block.contains(b"lifecycle")):
        yield from _unknown_members(block.name, block)


def _unknown_members(kind: str, block: Element) -> Iterator[str]:
    for member in block.members(("lifecycle", "required_providers")):
        if kind in _KNOWN and member.name not in _KNOWN[kind]:
            yield member.name
        elif member.name == "lifecycle" and member.is_block and kind != "provider":
            yield from _unknown_members("lifecycle", member)
        elif member.name == "required_providers" and kind == "terraform":
            for requirement in member.members():
                yield from _unknown_members("requirement", requirement)
