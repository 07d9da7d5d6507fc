"""The options of one `kl plan` or `kl apply`."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cli.configuration.addresses import Target

PARTIAL: Final = ("-target", "-target-file", "-exclude", "-exclude-file", "-refresh-only")
FULL_BY_CHOICE: Final = "-changed is not given"  # the reason for a plan with `Request.full`


@dataclass(frozen=True)
class Request:
    """The options of the command.

    flags: for Terraform, as -name=value. files: relative to the root module. will_apply: the
    final round is saved or applied. full: with `changed`, leave out nothing and use no receipts, as
    -recursive does without -changed. is_recursive: the whole run reports links to other states.
    """

    command: str
    flags: Sequence[str]
    files: Sequence[str] = ()
    targets: Sequence[Target] = ()
    changed: bool = False
    explain: bool = False
    with_dependents: bool = False
    allow_incomplete: bool = False
    allow_removed: bool = False
    will_apply: bool = False
    full: bool = False
    is_recursive: bool = False
