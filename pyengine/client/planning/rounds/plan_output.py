"""Recognize progress lines in the output of `terraform plan`, with or without -json.

A scoped plan may take several rounds, and the user must see only the last round's plan. So `rounds`
sends Terraform's output to a file, and prints only the progress while Terraform runs.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import BinaryIO, Final

_MOST_BYTES_PER_READ: Final = 1 << 22
_PROGRESS: Final = re.compile(
    rb": (?:Refreshing state|Reading|Still reading|Preparing import|Opening|Closing)\.\.\."
    rb"|: (?:Read|Opening|Closing) complete after|Acquiring state lock\."
    rb'|"type":"(?:version|(?:refresh|apply|ephemeral_op)_\w+|state_lock_acquire)"'
)


def pass_progress(unread: BinaryIO, progress: Callable[[bytes], None]) -> None:
    """Pass on the new output up to its last progress line, and leave the file's position there.

    The rest may be a plan that a later round replaces.
    """
    start, text = unread.tell(), unread.read(_MOST_BYTES_PER_READ)
    length = passed = 0
    for line in text.splitlines(keepends=True):
        length += len(line)
        if re.search(rb"perform the following actions|Changes to Outputs|planned_change", line):
            break
        if line.startswith(b'{"@level":"error"'):  # the caller must see it
            break
        if line.endswith(b"\n") and _PROGRESS.search(line):
            passed = length
    unread.seek(start + passed)
    with suppress(OSError):  # a closed terminal must not take the scratch directory from Terraform
        progress(text[:passed])
