"""The items of a configuration, whatever the syntax of their file.

An item is the smallest part that can be cut: a block, a local value, or one argument of a module
call. Its key is Terraform's address, where one exists:

    aws_vpc.main  data.aws_ami.x  var.region  local.tags  output.id  module.net  provider.aws.west
    module.net(cidr)         an argument of a module call
    module.net{aws.west}     a provider configuration that a module call passes on
    required.aws             an entry of required_providers
    moved.main.tf:120        a block without a name
    terraform.backend        a setting; never cut
"""

from typing import Final

from msgspec import Struct

OBJECTS: Final = ("resource", "data")  # the kinds that a state stores
STATEMENTS: Final = ("moved", "import", "removed")
_PREFIXES: Final = frozenset(
    (
        *STATEMENTS,
        *("data", "ephemeral", "action", "var", "local", "output", "module"),
        *("provider", "required", "meta", "terraform", "check"),
    )
)


class Reference(Struct, frozen=True, array_like=True, gc=False):
    """The key of an item, and the two steps that follow it in an expression.

    A step is a name, "[0]" for a constant index, "[]" for a computed one, "*" for a splat, or ""
    for anything else.
    """

    key: str
    first: str = ""
    second: str = ""


class Item(Struct, frozen=True, array_like=True, omit_defaults=True, gc=False):
    """A part of a file that can be cut.

    digest: of its text without comments and layout. needs: the values that it reads. providers:
    the provider configurations that it uses, as its module calls them. facts: see `fact`.
    waits_for: from `depends_on`. triggers: from `replace_triggered_by`. files: its calls of file
    functions, each with a path pattern (`expressions.path_pattern`). guesses: references that only
    a plain text scan finds. paths: its strings (`expressions.literal_paths`).
    """

    key: str
    start: int
    end: int
    digest: bytes = b""
    needs: tuple[Reference, ...] = ()
    providers: tuple[str, ...] = ()
    facts: tuple[tuple[str, str], ...] = ()
    waits_for: tuple[Reference, ...] = ()
    triggers: tuple[Reference, ...] = ()
    files: tuple[tuple[str, str], ...] = ()
    guesses: tuple[Reference, ...] = ()
    paths: tuple[str, ...] = ()

    @property
    def impure_calls(self) -> list[str]:
        """Return the called functions whose result may differ for the same arguments."""
        return (self.fact("impure") or "").split()

    def fact(self, name: str) -> str | None:
        """Return the text of a notable argument, such as "source", or a finding.

        Findings: "impure" (functions), "location" (it depends on the checkout's path), "condition"
        (it has one), "uncuttable" (the reason), "data" (the data source in a check block),
        "configured" (a provider block has arguments), "providers" (the names that a call passes).
        """
        for key, text in self.facts:
            if key == name:
                return text
        return None


class FallbackError(Exception):
    """A cut cannot be proven safe. The message says why, as the end of a sentence."""


class UnreadableError(Exception):
    """A file has syntax that kl cannot read, at a byte offset."""

    def __init__(self, offset: int) -> None:
        super().__init__(offset)
        self.offset = offset


def kind_of(key: str) -> str:
    """Return the kind of an item: "resource", "data", "var", "module", "argument", "passed" …"""
    kind = key.partition(".")[0]
    if kind == "module" and key[-1] in ")}":
        return "argument" if key[-1] == ")" else "passed"
    return kind if kind in _PREFIXES else "resource"
