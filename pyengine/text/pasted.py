"""Read tokens and URLs, to which `echo`, an editor or a secret store may have added characters."""

from collections.abc import Mapping


def trimmed(value: str) -> str:
    """Return a value without surrounding white space, and without a byte order mark."""
    return value.strip().removeprefix("\ufeff").lstrip()


def read_trimmed(env: Mapping[str, str], name: str) -> str:
    """Return the trimmed value of an environment variable, or "" if it is not set."""
    return trimmed(env.get(name, ""))
