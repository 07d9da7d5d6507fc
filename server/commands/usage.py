"""The wording of kld's usage errors."""

import sys
from collections.abc import Sequence

import click

from pyengine.text.wording import one_line


def describe_usage_error(error: click.UsageError, args: Sequence[str] | None) -> str:
    """Return the error in one line.

    Users of kl and Terraform type `-permission`, which Click reports as an unknown option `-p`.
    """
    message = one_line(error.format_message())
    if not isinstance(error, click.NoSuchOption) or error.option_name.startswith("--"):
        return message
    options = error.ctx.command.params if error.ctx else []
    for argument in sys.argv[1:] if args is None else args:
        name = argument.partition("=")[0]  # the value may be a secret
        if name.startswith(error.option_name):
            if any(f"-{name}" in option.opts for option in options):
                return f"the options of kld have two dashes: write -{name} instead of {name}"
            return message.replace(error.option_name, name, 1)
    return message
