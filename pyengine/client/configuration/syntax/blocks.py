"""Turn the blocks of a file into items. `syntax` and `json_syntax` supply the elements."""

import re
from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2b
from typing import Final

from pyengine.client.configuration.syntax import expressions
from pyengine.client.configuration.syntax.element import Element
from pyengine.client.configuration.syntax.items import (
    UNKNOWN_BLOCKS,
    Item,
    Reference,
    UnreadableError,
    kind_of,
)
from pyengine.client.configuration.syntax.language import LABELS

# These belong to a module call itself, not to a variable of the module.
_CALL_ARGUMENTS: Final = ("source", "version", "count", "for_each", "depends_on", "lifecycle")
# The start of an item's key, where it is not the block type and a dot.
_PREFIXES: Final = {"variable": "var.", "resource": ""}
# The arguments with addresses that each statement must have.
_ENDS: Final = {"moved": ("from", "to"), "import": ("to",), "removed": ("from",)}
# For each block type, the arguments whose text is kept as a fact (see `Item.fact`).
_TEXTS: Final = {
    "variable": ("ephemeral", "const", "sensitive", "description"),
    "output": ("sensitive",),
    "provider": ("version",),
    **_ENDS,
}
# Arguments whose presence is a fact.
_PRESENT: Final = frozenset({"count", "for_each", "default", "working_dir"})


def items_of(file: str, block: Element) -> Iterator[Item]:
    """Yield the items of a top-level element. Raises UnreadableError."""
    kind, labels = block.name, block.labels
    if kind not in LABELS or kind == "provider_meta":
        yield _item(UNKNOWN_BLOCKS, block, facts={"unknown_type": kind})
    elif len(labels) != LABELS[kind] or not all(map(_is_name, labels)):
        raise UnreadableError(block.start)
    elif kind == "locals":
        yield from (_item(f"local.{local.name}", local) for local in block.members())
    elif kind == "terraform":
        yield from _settings(block)
    elif kind == "language":
        yield _item("terraform.language", block)
    elif kind == "module":
        yield from _module_call(f"module.{labels[0]}", block)
    else:
        yield _block(file, block, labels)


def _is_name(label: str) -> bool:
    return label.replace("-", "_").isidentifier()


def _block(file: str, block: Element, labels: list[str]) -> Item:
    """Return the item of a block that can only be cut as a whole."""
    kind = block.name
    members = block.members(("data",) if kind == "check" else ("lifecycle",))
    named = {member.name: member for member in members}
    if kind == "provider" and "alias" in named:
        labels = [*labels, named["alias"].value]
    key = _PREFIXES.get(kind, f"{kind}.") + (".".join(labels) or f"{file}:{block.start}")
    lacks_address = any(end not in named for end in _ENDS.get(kind, ()))
    # The key of a resource whose type is "local", for example, would be that of a local value.
    has_reserved_type = kind == "resource" and kind_of(key) != kind
    if lacks_address or has_reserved_type:
        raise UnreadableError(block.start)
    facts: dict[str, str] = {
        name: named[name].value for name in _TEXTS.get(kind, ()) if name in named
    }
    providers = [".".join(labels)] if kind == "provider" else _own_provider(labels, members)
    if len(labels) == 2 and kind != "provider" and "provider" in named:
        facts["provider"] = providers[0]
    if kind == "provider" and named.keys() - {"alias", "version"}:
        facts["configured"] = ""
    if kind == "check" and "data" in named:
        data = named["data"]
        facts["data"] = ".".join(["data", *data.labels])
        providers = _own_provider(data.labels, data.members())
    if (links := named.get("exclude_symlink_directories")) and links.value != "false":
        facts["uncuttable"] = "excludes symlinked directories"
    return _item(key, block, members, providers, facts)


def _own_provider(labels: list[str], members: Sequence[Element]) -> list[str]:
    """Return the provider in a block's `provider` argument, or else the prefix of its type."""
    named = [expressions.provider_name(each.value) for each in members if each.name == "provider"]
    return named or ([labels[0].partition("_")[0]] if len(labels) == 2 else [])


def _settings(block: Element) -> Iterator[Item]:
    """Yield the items of a `terraform` block. Only those of providers can be cut."""
    for setting in block.members(("required_providers", "provider_meta", "encryption")):
        if setting.name == "required_providers":
            for provider in setting.members():
                entry = {member.name: member.value for member in provider.members()}
                aliases = re.findall(r"[\w-]+\.[\w-]+", entry.get("configuration_aliases", ""))
                source = _source_fact(provider)
                # In the old syntax, the entry is only a version constraint.
                version = entry.get("version") if entry else provider.value
                facts = source | ({} if version is None else {"version": version})
                yield _item(f"required.{provider.name}", provider, None, aliases, facts)
        elif setting.name == "provider_meta":
            yield _item(f"meta.{'.'.join(setting.labels)}", setting)
        else:
            facts = {"version": setting.value} if setting.name == "required_version" else {}
            if setting.name == "encryption":
                facts = {inner.name: "" for inner in setting.members()}
            yield _item(f"terraform.{setting.name}", setting, facts=facts)


def _source_fact(requirement: Element) -> dict[str, str]:
    """Return the source in an entry of `required_providers`. A literal one ignores case."""
    for member in requirement.members():
        if member.name == "source":
            text = member.template
            return {"source": text if expressions.is_template(text) else text.lower()}
    return {}


def _module_call(key: str, block: Element) -> Iterator[Item]:
    """Yield a module call, its arguments, and the provider configurations that it passes on."""
    members = block.members(("_", "lifecycle"))
    maps = [member for member in members if member.name == "providers"]
    facts = {"providers": " ".join(entry.name for entry in maps[0].members())} if maps else {}
    yield _item(key, block, [m for m in members if m.name in _CALL_ARGUMENTS], facts=facts)
    for member in members:
        if member.name == "providers":
            for entry in member.members():
                outside = expressions.provider_name(entry.value)
                yield _item(f"{key}{{{entry.name}}}", entry, None, [outside])
        elif member.name not in _CALL_ARGUMENTS:
            # A block named _ has arguments whose names would mean something else.
            for argument in member.members() if member.name == "_" else [member]:
                yield _item(f"{key}({argument.name})", argument)


def _item(
    key: str,
    element: Element,
    members: Sequence[Element] | None = None,
    providers: Iterable[str] = (),
    facts: dict[str, str] | None = None,
) -> Item:
    """Return the item for an element.

    For a block, `members` lists the nested elements that belong to this item. The arguments of a
    module call, for example, are separate items. Without `members`, the whole element counts.
    """
    parts = [element] if members is None else members
    facts = facts or {}
    needs: list[Reference] = element.references() if members is None else []
    waits_for: list[Reference] = []
    triggers: list[Reference] = []
    for member in members or ():
        (waits_for if member.name == "depends_on" else needs).extend(member.references())
        if member.name in _PRESENT:
            facts[member.name] = ""
        for rule in member.members() if member.name == "lifecycle" else ():
            if rule.name == "replace_triggered_by":
                triggers += rule.references()
            elif rule.name in ("create_before_destroy", "destroy", "enabled"):
                facts[rule.name] = rule.value.strip("${} ()")
    text = b"\n".join([part.text() for part in parts])
    files: tuple[tuple[str, str], ...] = ()
    if expressions.NOTABLE.search(text):
        files = tuple(expressions.file_calls(text))
        providers = [*providers, *expressions.provider_functions(text)]
        facts |= _expression_facts(text, files, parts)
        if b"::" in text and (calls := [call for part in parts for call in part.unknown_calls()]):
            facts["unknown_calls"] = " ".join(dict.fromkeys(calls))
            needs.append(Reference(UNKNOWN_BLOCKS))  # which may define these functions
    return Item(
        key=key,
        start=element.start,
        end=element.end,
        digest=blake2b(text, digest_size=16).digest(),
        needs=tuple(dict.fromkeys(needs)),
        providers=tuple(providers),
        facts=tuple(facts.items()),
        waits_for=tuple(waits_for),
        triggers=tuple(triggers),
        files=files,
        guesses=tuple(dict.fromkeys(guess for part in parts for guess in _guesses(part))),
        paths=_paths(key, parts),
    )


def _guesses(part: Element) -> list[Reference]:
    """Return the plain scan's references. A description counts only if it interpolates."""
    is_prose = part.name == "description" and not (part.contains(b"${") or part.contains(b"%{"))
    return [] if is_prose else part.guesses()


def _paths(key: str, parts: Sequence[Element]) -> tuple[str, ...]:
    """Return the patterns of an item's constant strings, any of which may name a file."""
    if kind_of(key) not in ("resource", "data", "provider", "local", "var", "argument", "output"):
        return ()
    text = b"\n".join([part.strings() for part in parts])
    if kind_of(key) in ("var", "output"):  # their own name says what the value is
        text = re.sub(rb'\b(?:default|value)"?\s*[=:]', b"", text)
    return expressions.literal_paths(text, key.rpartition(".")[2])


def _expression_facts(
    text: bytes, files: Iterable[tuple[str, str]], parts: Iterable[Element]
) -> Iterator[tuple[str, str]]:
    """Yield the facts that follow from an item's expressions. `Item.fact` lists them."""
    if calls := expressions.IMPURE_CALL.findall(text):
        names = (re.sub(rb"\s", b"", call) for call in calls)
        yield "impure", b" ".join(names).decode()
    if expressions.LOCATION.search(text):
        yield "location", ""
    if b"precondition" in text or b"postcondition" in text:
        yield "condition", ""
    # A copy has `path.module` replaced, which is wrong if `path` is the variable of a `for`.
    if b"path.module" in text and re.search(
        rb"\bfor\s+(\w+\s*,\s*)?path\s*(,|in\b)[^:]*:.*path\.module", text
    ):
        yield "uncuttable", "binds the name path"
    for function, pattern in files:
        reads_content = function not in ("fileset", "fileexists")
        if reads_content and pattern.endswith(expressions.CONFIGURATION):
            yield "uncuttable", "reads the text of configuration files"
    for part in parts:
        if reason := part.uncuttable_reason():
            yield "uncuttable", reason
