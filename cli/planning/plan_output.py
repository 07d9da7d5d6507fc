"""Recognize progress lines and errors in the output of `terraform plan`, with or without -json.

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
_ERROR: Final = re.compile(
    '(?m)^(?:╷\n│ )?Error: |^{"@level":"error".*"type":"diagnostic"'.encode()
)
# Terraform applies despite errors in its CLI configuration. A warning that follows the plan may
# have a provider's or a user's text, which without colors can look like an error.
_HARMLESS: Final = re.compile(
    rb"(?ms)^There are some problems with the CLI configuration:.*?may not behave as intended"
    rb"|^(?:Plan: |No changes\. |Changes to Outputs:).*?^Warning: .*"
)


def reports_error(output: bytes) -> bool:
    """Return whether `plan` has printed an error, whatever its exit code.

    Early releases of Terraform 1.15 report an unreadable variable file, and then plan without it.
    """
    plain = re.sub(rb"\x1b\[[0-9;]*m|\r", b"", output)
    return _ERROR.search(_HARMLESS.sub(b"", plain)) is not None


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
