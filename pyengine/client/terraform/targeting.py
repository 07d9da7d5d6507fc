"""Remove Terraform's warnings about -target from its output.

They say that the plan may lack changes. kl removes them where it has chosen the targets itself, and
has checked that.
"""

import re
from typing import Final

_TITLE: Final = rb"(?:Resource targeting is in effect|Applied changes may be incomplete)"
# In color, a diagnostic has a frame.
_FRAME_START, _FRAME_END = "╷".encode(), "╵".encode()
_WARNING: Final = re.compile(
    b"|".join(
        (
            rb"^[^\n]*%s[^\n]*\n[^\n]*%s.*?%s[^\n]*\n" % (_FRAME_START, _TITLE, _FRAME_END),
            rb"^Warning: %s\n.*?error\s+message\.\n\n?" % _TITLE,
            rb'^\{"@level":"warn","@message":"Warning: %s"[^\n]*\n' % _TITLE,
            # With -compact-warnings: the only entry of the list, or one of several.
            rb"^Warnings:\n\n- %s\n\nTo see the full warning[^\n]*\n" % _TITLE,
            rb"^- %s\n" % _TITLE,
        )
    ),
    re.MULTILINE | re.DOTALL,
)
_FIRST_WARNING: Final = re.compile(rb"(?m)^(?:\x1b\[[0-9;]*m)*(?:%s|Warnings?:)" % _FRAME_START)


def without_targeting_warnings(output: bytes) -> bytes:
    """Return the output of a plan or an apply without those warnings."""
    return _WARNING.sub(b"", output)


def before_warnings(output: bytes) -> bytes:
    """Return the lines before the first warning, which may still be incomplete."""
    found = _FIRST_WARNING.search(output)
    return output[: found.start()] if found else output
