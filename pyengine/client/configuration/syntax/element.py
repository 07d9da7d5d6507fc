"""The interface through which kl reads a block, whether its file has native or JSON syntax."""

from collections.abc import Sequence
from typing import Protocol, Self

from pyengine.client.configuration.syntax.items import Reference


class Element(Protocol):
    """A block, an argument, or an entry of an object."""

    # The type of a block, such as "resource", or the name of an argument or entry.
    name: str
    # The range of bytes in the file.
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

    @property
    def template(self) -> str:
        """Return a template with the argument's value. A plain string stays as it is."""
        ...

    def members(self, blocks: Sequence[str] = ()) -> list[Self]:
        """Return the nested elements. JSON does not mark blocks, so `blocks` lists their names."""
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

    def unknown_calls(self) -> list[str]:
        """Return the called functions whose namespace kl does not know."""
        ...

    def contains(self, text: bytes) -> bool:
        """Return whether a string occurs outside the element's comments."""
        ...

    def strings(self) -> bytes:
        """Return the element's text, with the quotes of its strings."""
        ...

    def uncuttable_reason(self) -> str | None:
        """Return why the element would mean something else in a copy, as the end of a sentence."""
        ...
