"""Prepare the standard streams of kl and kld."""

import io
import sys


def escape_unencodable_output() -> None:
    """Print an escape for a character that the terminal's encoding lacks, as standard error does.

    Output for programs, such as JSON, CSV and states, is written as bytes, and stays UTF-8.
    """
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        sys.stdout.reconfigure(errors="backslashreplace")
