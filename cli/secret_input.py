"""Read a secret of any length from a pipe or a prompt.

An argument would end up in the shell's history. An ordinary password prompt returns only the first
line of a pasted key, and the terminal's line editor silently truncates a long line.
"""

import select
import sys
from typing import Final

import click

from pyengine.text import textfile

# A line break ends the input unless more of a paste follows within this time.
_PASTE_SECONDS: Final = 1.0


def read_secret(prompt: str) -> str:
    """Return the secret on standard input, without its last line break."""
    entered = _ask(prompt) if sys.stdin.isatty() else sys.stdin.buffer.read()
    return textfile.decode(entered, "standard input").removesuffix("\n").removesuffix("\r")


def _ask(prompt: str) -> bytes:
    from prompt_toolkit import PromptSession
    from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
    from prompt_toolkit.output import create_output

    def enter(event: KeyPressEvent) -> None:
        # Some terminals do not mark a paste, and send each of its line breaks as this key.
        buffer = event.current_buffer
        if event.key_processor.input_queue or _is_inside_key(buffer.text) or _has_more_input():
            buffer.insert_text("\n")
        else:
            buffer.validate_and_handle()

    keys = KeyBindings()
    keys.add("enter")(enter)
    keys.add("tab")(lambda event: event.current_buffer.insert_text("\t"))
    keys.add("c-d")(lambda event: event.current_buffer.validate_and_handle())
    # Without an `output`, the session would echo the secret on a terminal of the type "dumb".
    session = PromptSession[str](
        is_password=True, key_bindings=keys, output=create_output(sys.stderr)
    )
    try:
        return session.prompt(f"{prompt}: ").encode(errors="surrogateescape")
    except EOFError:  # the terminal is gone
        raise click.Abort from None


def _is_inside_key(text: str) -> bool:
    # An empty line ends a truncated key, which the server then refuses.
    return text.count("-----BEGIN ") > text.count("-----END ") and not text.endswith("\n")


def _has_more_input() -> bool:
    return bool(select.select([sys.stdin], [], [], _PASTE_SECONDS)[0])
