"""The format of a construct, which is a small configuration with an edit.

{{before=>after}} is an edit. A line such as `-- m/main.tf --` begins another file, which exists as
long as it is not empty. The scopes are what is planned alone, addresses with a space between them.
"""

from dataclasses import dataclass, field


@dataclass(frozen=True)
class Construct:
    """A configuration with an edit, and the scopes to compare with the full plan."""

    text: str
    scopes: tuple[str, ...]
    variables: dict[str, str] = field(default_factory=dict)
