"""Turn the blocks of a file into items. `syntax` and `json_syntax` supply the elements."""

import re
from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2b
from typing import Final, Protocol, Self

from cli.configuration import expressions
from cli.configuration.items import Item, Reference, UnreadableError, kind_of
from cli.configuration.language import LABELS

# These belong to a module call itself, not to a variable of the module.
_CALL_ARGUMENTS: Final = ("source", "version", "count", "for_each", "depends_on", "lifecycle")
_PREFIXES: Final = {"variable": "var.", "resource": ""}
_ENDS: Final = {"moved": ("from", "to"), "import": ("to",), "removed": ("from",)}
_TEXTS: Final = {
    "variable": ("ephemeral", "const", "sensitive", "description"),
    "output": ("sensitive",),
    "provider": ("version",),
    **_ENDS,
}
# Arguments whose presence is a fact.
_PRESENT: Final = frozenset({"count", "for_each", "default", "working_dir"})


class Element(Protocol):
    """A block, an argument, or an entry of an object."""

    name: str
    start: int
    end: int
    is_block: bool

    @property
    def labels(self) -> list[str]:
        """Return the labels of a block."""
        ...

    @property
    def value(self) -> str:
        """Return the text of an argument's value, without the quotes of a string."""
        ...

    def members(self, blocks: Sequence[str] = ()) -> list[Self]:
        """Return the nested elements. blocks: the names of blocks, which JSON does not mark."""
        ...

    def text(self) -> bytes:
        """Return the text without comments and layout."""
        ...

    def references(self) -> list[Reference]:
        """Return the references in the element's expressions."""
        ...

    def guesses(self) -> list[Reference]:
        """Return the references that only a plain text scan finds."""
        ...

    def contains(self, text: bytes) -> bool:
        """Return whether a string occurs outside the element's comments."""
        ...

    def strings(self) -> bytes:
        """Return the element's text, with the quotes of its strings."""
        ...

    def obstacle(self) -> str | None:
        """Return why the element would mean something else in a copy, as the end of a sentence."""
        ...


def items_of(file: str, block: Element) -> Iterator[Item]:
    """Yield the items of a top-level element. Raises UnreadableError."""
    kind, labels = block.name, block.labels
    if kind not in LABELS or kind == "provider_meta":
        yield _item("terraform.unknown", block)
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
    kind = block.name
    members = block.members(("data",) if kind == "check" else ("lifecycle",))
    named = {member.name: member for member in members}
    if kind == "provider" and "alias" in named:
        labels = [*labels, named["alias"].value]
    key = _PREFIXES.get(kind, f"{kind}.") + (".".join(labels) or f"{file}:{block.start}")
    if any(end not in named for end in _ENDS.get(kind, ())) or (
        kind == "resource" and kind_of(key) != kind
    ):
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
    named = [expressions.provider_name(each.value) for each in members if each.name == "provider"]
    return named or ([labels[0].partition("_")[0]] if len(labels) == 2 else [])


def _settings(block: Element) -> Iterator[Item]:
    """Yield the items of a `terraform` block. Only those of providers can be cut."""
    for setting in block.members(("required_providers", "provider_meta", "encryption")):
        if setting.name == "required_providers":
            for provider in setting.members():
                entry = {member.name: member.value for member in provider.members()}
                aliases = re.findall(r"[\w-]+\.[\w-]+", entry.get("configuration_aliases", ""))
                source = {"source": entry["source"].lower()} if "source" in entry else {}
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
    """Describe an element. members: of a block, as far as they belong to this item."""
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
        facts |= _findings(text, files, parts)
    return Item(
        key,
        element.start,
        element.end,
        blake2b(text, digest_size=16).digest(),
        tuple(dict.fromkeys(needs)),
        tuple(providers),
        tuple(facts.items()),
        tuple(waits_for),
        tuple(triggers),
        files,
        tuple(dict.fromkeys(guess for part in parts for guess in _guesses(part))),
        _paths(key, parts),
    )


def _guesses(part: Element) -> list[Reference]:
    """Return the plain scan's references. A description counts only if it interpolates."""
    is_prose = part.name == "description" and not (part.contains(b"${") or part.contains(b"%{"))
    return [] if is_prose else part.guesses()


def _paths(key: str, parts: Sequence[Element]) -> tuple[str, ...]:
    if kind_of(key) not in ("resource", "data", "provider", "local", "var", "argument", "output"):
        return ()
    text = b"\n".join([part.strings() for part in parts])
    if kind_of(key) in ("var", "output"):  # their own name says what the value is
        text = re.sub(rb'\b(?:default|value)"?\s*[=:]', b"", text)
    return expressions.literal_paths(text, key.rpartition(".")[2])


def _findings(
    text: bytes, files: Iterable[tuple[str, str]], parts: Iterable[Element]
) -> Iterator[tuple[str, str]]:
    if calls := expressions.IMPURE_CALL.findall(text):
        names = (re.sub(rb"\s", b"", call) for call in calls)
        yield "impure", b" ".join(names).decode()
    if expressions.LOCATION.search(text):
        yield "location", ""
    if b"precondition" in text or b"postcondition" in text:
        yield "condition", ""
    if re.search(rb"\btemplatestring\s*\(", text):
        yield "uncuttable", "renders a template whose text is unknown"
    if b"path.module" in text and re.search(
        rb"\bfor\s+(\w+\s*,\s*)?path\s*(,|in\b)[^:]*:.*path\.module", text
    ):
        yield "uncuttable", "binds the name path"
    for function, pattern in files:
        if function not in ("fileset", "fileexists") and pattern.endswith(
            expressions.CONFIGURATION
        ):
            yield "uncuttable", "reads the text of configuration files"
    yield from (("uncuttable", reason) for part in parts if (reason := part.obstacle()))
