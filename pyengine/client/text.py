"""Turn names and values into text for messages.

They come from states that other people can write, so `cell` and `escaped` remove the effect of
their control characters.
"""

import os
import re
import shlex
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Final
from unicodedata import category

import msgspec

from pyengine.text.wording import listed

TERRAGRUNT_HINT: Final = (
    "this is a Terragrunt unit; run: terragrunt exec --in-download-dir -- kl ..."
)
# The two groups are the parts before and after any credentials.
_WEB_URL: Final = re.compile(r"(?i)(https?://)(?:[^/]*@)?([^\s<>]+)")
_CONTEXT_CHARACTERS: Final = 30  # on each side of a difference


encode_json: Final = msgspec.json.Encoder(decimal_format="number").encode


def around_difference(old: str, new: str, width: int) -> tuple[str, str]:
    """Remove most of the common start and end of two texts, if one is longer than `width`.

    kl_internal.short_value applies the same rule to the summaries of drift.
    """
    if old == new or max(len(old), len(new)) <= width:
        return old, new
    start = _common_length(old, new) - _CONTEXT_CHARACTERS
    if start > 0:
        old, new = f"...{old[start:]}", f"...{new[start:]}"
    end = _common_length(old[::-1], new[::-1]) - _CONTEXT_CHARACTERS
    if end > 0:
        old, new = f"{old[:-end]}...", f"{new[:-end]}..."
    return old, new


def _common_length(first: str, second: str) -> int:
    shortest = min(len(first), len(second))
    return next((index for index in range(shortest) if first[index] != second[index]), shortest)


def name_part(addresses: Sequence[str], slice_name: str | None) -> str:
    """Describe the part of a state that a lock covers."""
    if addresses == ["*"]:
        return f"slice {slice_name}" if slice_name else "everything"
    return listed(addresses, 2) or "the dependencies of a plan"


def kl_command_in(directory: Path, started_in: Path, *args: str) -> str:
    """Return a kl command for `directory`, to paste into a shell that is in `started_in`."""
    path = os.path.relpath(directory, started_in)
    chdir = [] if path == "." else [f"-chdir={path}"]
    return escaped_for_pasting(shlex.join(["kl", *chdir, *args]))


def cell(value: object) -> str:
    """Return a value as one line without control characters. None is "-"."""
    return "-" if value is None else escaped(str(value))


def local_time(moment: str | None) -> str:
    """Return a time in ISO format as a local time, to the second. None is "-"."""
    if moment is None:
        return "-"
    return f"{datetime.fromisoformat(moment).astimezone():%Y-%m-%d %H:%M:%S}"


def escaped(text: str) -> str:
    """Escape control characters, which a terminal would interpret, and unusual spaces."""
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode() for char in text
    )


def escaped_for_pasting(text: str) -> str:
    """Like `escaped`, for text that may contain a command. A name keeps its no-break spaces."""
    if text.isprintable():
        return text
    return "".join(char if category(char) == "Zs" else escaped(char) for char in text)


def as_web_url(text: str) -> str | None:
    """Return an http or https URL without its user name and password, or None for other text."""
    parts = _WEB_URL.fullmatch(text) if text.isprintable() else None
    return parts[1] + parts[2] if parts else None
