"""Read a secret of any length from a pipe or a prompt.

An argument would end up in the shell's history. An ordinary password prompt returns only the first
line of a pasted key, and the terminal's line editor silently truncates a long line.
"""

import os
import re
import select
import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import click

from cli.output import print_notice
from pyengine import textfile
from pyengine.errors import KilolockError

# A line break ends the input unless more of a paste follows within this time.
_PASTE_SECONDS: Final = 1.0
_BACKSPACE: Final = b"\x08\x7f"
_CTRL_D: Final = 0x04
_CTRL_U: Final = 0x15
_CONTROL_CHARACTER: Final = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]")
# In UTF-8, with its continuation bytes.
_LAST_CHARACTER: Final = re.compile(rb"[^\x80-\xbf][\x80-\xbf]*\Z")


def read_secret(prompt: str) -> str:
    """Return the secret on standard input, without its last line break."""
    if sys.stdin.isatty():
        text = _ask(prompt)
    elif binary := getattr(sys.stdin, "buffer", None):
        text = textfile.decode(binary.read(), "standard input")
    else:
        text = sys.stdin.read()
    return text.removesuffix("\n").removesuffix("\r")


def _ask(prompt: str) -> str:
    terminal = sys.stdin.fileno()
    with _hidden_input(terminal):
        click.echo(f"{prompt}: ", nl=False, err=True)
        entered = _read_keys(terminal)
    click.echo(err=True)
    if _CONTROL_CHARACTER.search(entered):
        raise KilolockError(
            "invalid_request",
            "the input has a control character, such as an arrow key; enter it again, or redirect"
            " standard input from a file",
        )
    lines = [line for line in entered.splitlines() if line]
    if len(lines) > 1:
        print_notice(f"read {len(lines)} lines")
    return textfile.decode(entered, "standard input")


@contextmanager
def _hidden_input(terminal: int) -> Iterator[None]:
    """Turn off the echo and the line editor. Unread input is discarded, so no shell runs it."""
    original = termios.tcgetattr(terminal)
    *modes, local_modes, input_speed, output_speed, characters = termios.tcgetattr(terminal)
    local_modes &= ~(termios.ECHO | termios.ICANON)
    characters[termios.VMIN] = 1
    characters[termios.VTIME] = 0
    hidden = [*modes, local_modes, input_speed, output_speed, characters]
    termios.tcsetattr(terminal, termios.TCSAFLUSH, hidden)
    try:
        yield
    finally:
        termios.tcsetattr(terminal, termios.TCSAFLUSH, original)


def _read_keys(terminal: int) -> bytes:
    """Read until Ctrl-D, or until a pause after input that looks complete."""
    entered = bytearray()
    while not _looks_complete(entered) or select.select([terminal], [], [], _PASTE_SECONDS)[0]:
        keys = os.read(terminal, 4096)
        if not keys:  # the terminal is gone
            raise click.Abort
        for key in keys:
            if key == _CTRL_D:
                return bytes(entered)
            if key == _CTRL_U:
                entered.clear()
            elif key in _BACKSPACE:
                entered[:] = _LAST_CHARACTER.sub(b"", entered)
            else:
                entered.append(key)
    return bytes(entered)


def _looks_complete(entered: bytearray) -> bool:
    is_inside_key = entered.count(b"-----BEGIN ") > entered.count(b"-----END ")
    # An empty line ends a truncated key, which the server then refuses.
    return entered.endswith(b"\n\n" if is_inside_key else b"\n")
