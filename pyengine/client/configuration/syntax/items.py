"""The items of a configuration, whatever the syntax of their file.

An item is the smallest part that can be cut: a block, a local value, or one argument of a module
call. Its key is Terraform's address, where one exists:

    aws_vpc.main  data.aws_ami.x  var.region  local.tags  output.id  module.net  provider.aws.west
    module.net(cidr)         an argument of a module call
    module.net{aws.west}     a provider configuration that a module call passes on
    required.aws             an entry of required_providers
    moved.main.tf:120        a block without a name
    terraform.backend        a setting; never cut
    terraform.unknown        all blocks of a module whose type kl does not know
"""

from typing import Final

from msgspec import Struct

OBJECTS: Final = ("resource", "data")  # the kinds that a state stores
STATEMENTS: Final = ("moved", "import", "removed")
UNKNOWN_BLOCKS: Final = "terraform.unknown"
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
    """A part of a file that can be cut, with everything that it depends on."""

    key: str
    # The range of bytes in the file.
    start: int
    end: int
    # The hash of the text without comments and layout.
    digest: bytes = b""
    # The references whose values the item reads.
    needs: tuple[Reference, ...] = ()
    # The provider configurations that it uses, by their names in its module, such as "aws.west".
    providers: tuple[str, ...] = ()
    # Pairs of a name and a text. See `fact`.
    facts: tuple[tuple[str, str], ...] = ()
    # The references in `depends_on`.
    waits_for: tuple[Reference, ...] = ()
    # The references in `replace_triggered_by`.
    triggers: tuple[Reference, ...] = ()
    # The function and the path pattern (see `expressions`) of each call of a file function.
    files: tuple[tuple[str, str], ...] = ()
    # Text that looks like a reference, although the parser found none there. Following these
    # guesses keeps a dependency that the parser has missed.
    guesses: tuple[Reference, ...] = ()
    # The patterns of its constant strings, which may name files (`expressions.literal_paths`).
    paths: tuple[str, ...] = ()

    @property
    def impure_calls(self) -> list[str]:
        """Return the called functions whose result may differ for the same arguments."""
        return (self.fact("impure") or "").split()

    @property
    def unknown_calls(self) -> list[str]:
        """Return the called functions whose namespace kl does not know, such as "a::b::c"."""
        return (self.fact("unknown_calls") or "").split()

    def fact(self, name: str) -> str | None:
        """Return something that parsing has noted about the item, or None if it does not apply.

        Most facts have the name and the text of an argument, such as "source". The text is empty
        where only the presence matters, as for "count". The other facts are derived:

        - "impure" lists the called functions whose result may vary.
        - "location" is present if the item depends on the checkout's path.
        - "condition" is present if it may have a precondition or postcondition.
        - "uncuttable" says why it cannot be planned in a cut configuration.
        - "data" is the key of the data source in a check block.
        - "configured" is present if a provider block has arguments.
        - "providers" lists the keys of a module call's `providers` map.
        - "unknown_calls" lists the called functions of an unknown namespace.
        - "unknown_type" is the type of a block that kl does not know.

        A provider's "source" is a template if it is computed (`expressions.is_template`).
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
    """Return the kind of an item, such as "resource", "data", "var" or "module".

    An argument of a module call is an "argument", and an entry of its `providers` is "passed".
    """
    kind = key.partition(".")[0]
    if kind == "module" and key[-1] in ")}":
        return "argument" if key[-1] == ")" else "passed"
    return kind if kind in _PREFIXES else "resource"
