"""Blocks of terraform_data that use each other, and how a file has them."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field

_PREFIXES = {
    "variable": "var",
    "local": "local",
    "data": "data.terraform_remote_state",
    "resource": "terraform_data",
    "module": "module",
    "output": "output",
}
STYLES = 6  # the ways to write a value


@dataclass(frozen=True)
class Repeat:
    """How many objects a block has. In `uses`, $ is the block and @ one of its attributes."""

    line: str
    uses: tuple[str, ...]
    edited: str


_BY_NUMBER = ("$[0].@", "$[*].@", "length($)")
_BY_KEY = ('$["k0"].@', "[for key, one in $ : one.@]", "values($)[*].@", "keys($)")
_IF_ENABLED = ('try($.@, "off")', "$ == null")
REPEATS = {
    "single": Repeat("", ("$.@",), "single"),
    "one": Repeat("count = 1", _BY_NUMBER, "two"),
    "two": Repeat("count = 2", _BY_NUMBER, "one"),
    "few": Repeat('for_each = toset(["k0", "k1"])', _BY_KEY, "more"),
    "more": Repeat('for_each = toset(["k0", "k1", "k.2"])', _BY_KEY, "few"),
    "on": Repeat("", _IF_ENABLED, "off"),
    "off": Repeat("", _IF_ENABLED, "on"),
}


@dataclass(eq=False)
class Module:
    """A directory with configuration, which other modules may call."""

    folder: str
    blocks: list["Block"] = field(default_factory=list)
    statements: list[str] = field(default_factory=list)  # moved and removed
    # The module's name for the built-in provider.
    local_name: str = "terraform"
    # The provider configurations that it can pass on, where "" is the default one.
    aliases: list[str] = field(default_factory=list)
    # The aliases that have an empty provider block.
    provider_blocks: list[str] = field(default_factory=list)
    requires_provider: bool = False

    def of(self, *kinds: str) -> list["Block"]:
        """Return the blocks of some kinds."""
        return [block for block in self.blocks if block.kind in kinds]

    def provider(self, alias: str) -> str:
        """Return the reference to one of its provider configurations."""
        return f"{self.local_name}.{alias}".removesuffix(".")

    def providers_text(self) -> str:
        """Return its `required_providers` and its provider blocks."""
        text = "".join(
            braces(f'provider "{self.local_name}"', f'alias = "{alias}"' if alias else "")
            for alias in self.provider_blocks
        )
        if self.requires_provider:
            expected = [alias for alias in self.aliases if alias not in self.provider_blocks]
            names = ", ".join(self.provider(alias) for alias in expected if alias)
            entry = braces(
                f"{self.local_name} =",
                'source = "terraform.io/builtin/terraform"',
                f"configuration_aliases = [{names}]" if names else "",
            )
            text += braces("terraform", braces("required_providers", entry))
        return text


@dataclass(eq=False)
class Block:
    """A block, or one local. Its value is made of a word and of what it uses."""

    kind: str
    name: str
    word: str
    uses: list["Use"] = field(default_factory=list)
    file: int = 0
    style: int = 0
    repeat: str = "single"
    depends_on: list["Block"] = field(default_factory=list)
    lifecycle: list[str] = field(default_factory=list)
    arguments: dict[str, list["Use"]] = field(default_factory=dict)
    module: Module | None = None
    source: str = ""
    replaced_with: "Block | None" = None
    provider: str = ""
    providers: dict[str, str] = field(default_factory=dict)  # by the called module's alias
    secret: bool = False
    is_imported: bool = False

    @property
    def address(self) -> str:
        """Return its name as expressions say it."""
        return f"{_PREFIXES[self.kind]}.{self.name}"

    def needs(self) -> Iterator["Block"]:
        """Yield the blocks that it names."""
        yield from self.depends_on
        yield from (use.block for use in self.uses)
        yield from (use.block for uses in self.arguments.values() for use in uses)
        if self.replaced_with:
            yield self.replaced_with

    def owns_provider(self) -> bool:
        """Tell whether a call leads to a provider block that no `providers` entry replaces."""
        return self.module is not None and (
            any(alias not in self.providers for alias in self.module.provider_blocks)
            or any(call.owns_provider() for call in self.module.of("module"))
        )

    def text(self) -> str:
        """Return it as a file has it."""
        sensitive = "sensitive = true" if self.secret else ""
        match self.kind:
            case "variable":
                return braces(f'variable "{self.name}"', f'default = "{self.word}"', sensitive)
            case "local":
                return braces("locals", f"{self.name} = {_value(self)}", f"{self.name}_x = 1")
            case "output":
                return braces(f'output "{self.name}"', f"value = {_value(self)}", sensitive)
            case "data":
                path = 'path = "${path.root}/elsewhere.json"'
                config = braces("config =", path, f"workspace_dir = {_list(self, self.uses)}")
                head = f'data "terraform_remote_state" "{self.name}"'
                return braces(head, 'backend = "local"', config, _provider(self), _depends_on(self))
            case "module":
                return _module_text(self)
            case _:
                statement = braces("import", f"to = {self.address}", 'id = "known"')
                return _resource_text(self) + (statement if self.is_imported else "")


@dataclass(frozen=True)
class Use:
    """An expression over another block, which $ stands for."""

    block: Block
    expression: str

    def __str__(self) -> str:
        """Return it short: values would grow without bound."""
        expression = self.expression.replace("$", self.block.address)
        return f"substr(sha1(jsonencode({expression})), 0, 8)"


def braces(head: str, *lines: str) -> str:
    """Return a block with the lines that are not empty."""
    return "\n  ".join([f"{head} {{", *(line.rstrip() for line in lines if line)]) + "\n}\n"


def _module_text(block: Block) -> str:
    assert block.module
    passed = [f"{block.module.provider(alias)} = {ours}" for alias, ours in block.providers.items()]
    return braces(
        f'module "{block.name}"',
        f'source = "{block.source}"',
        REPEATS[block.repeat].line,
        *(f"{name} = {_list(block, uses)}" for name, uses in block.arguments.items()),
        braces("providers =", *passed) if passed else "",
        _depends_on(block),
        braces("lifecycle", *_enabled(block)) if _enabled(block) else "",
    )


def _resource_text(block: Block) -> str:
    triggers = block.arguments.get("triggers_replace")
    condition = block.arguments.get("precondition")
    lifecycle = [*_enabled(block), *block.lifecycle]
    if block.replaced_with:
        lifecycle.append(f"replace_triggered_by = [{block.replaced_with.address}]")
    if condition is not None:
        test = f"condition = length({_list(block, condition)}) > 0"
        lifecycle.append(braces("precondition", test, 'error_message = "It is empty."'))
    return braces(
        f'resource "terraform_data" "{block.name}"',
        REPEATS[block.repeat].line,
        f"input = {_value(block)}",
        "" if triggers is None else f"triggers_replace = {_list(block, triggers)}",
        _provider(block),
        _depends_on(block),
        braces("lifecycle", *lifecycle) if lifecycle else "",
    )


def _provider(block: Block) -> str:
    return f"provider = {block.provider}" if block.provider else ""


def _enabled(block: Block) -> list[str]:
    return [f"enabled = local.{block.repeat}"] if block.repeat in ("on", "off") else []


def _depends_on(block: Block) -> str:
    others = ", ".join(each.address for each in block.depends_on)
    return f"depends_on = [{others}]" if others else ""


def _list(block: Block, uses: list[Use]) -> str:
    return f"jsonencode([{', '.join([json.dumps(block.word), *map(str, uses)])}])"


def _value(block: Block) -> str:
    """Return an expression for the value, in the style of the block."""
    encoded = [f"${{jsonencode({use})}}" for use in block.uses]
    match block.style:
        case 1:
            return "\n".join(["<<-EOT", f"    {block.word}", f"    {' '.join(encoded)}", "  EOT"])
        case 2:
            return f'"{"-".join([block.word, *encoded])}"'
        case 3:
            words = ", ".join([json.dumps(block.word), *map(str, block.uses)])
            return f"jsonencode({{ for place, word in [{words}] : place => word }})"
        # A line that starts with the marker does not end a heredoc if anything else follows.
        case 4:
            lines = [f"EOT {each}" for each in (block.word, *encoded)]
            return "\n".join(["<<EOT", *lines, "EOT"])
        case 5:
            lines = [f"    SQL{each}" for each in encoded]
            return "\n".join(["<<-SQL", f"    SQL_{block.word} $${{var.no}}", *lines, "  SQL"])
        case _:
            return _list(block, block.uses)
