"""The placeholders in the options of the switch, as in `key={dir}/{app}-{env}.tfstate`.

kl knows the values of some placeholders, such as {dir}. Every other one is a *part* of an
environment's name, which gets its value when a pattern is matched against a location or a name.
A part can list its possible values: {env:dev|prod}.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

_PLACEHOLDER: Final = re.compile(r"\{(?P<name>[A-Za-z_][\w.]*)(?::(?P<choices>[\w.|-]+))?\}")


def placeholders(pattern: str) -> list[str]:
    """Return the names of a pattern's placeholders, in order."""
    return [found["name"] for found in _PLACEHOLDER.finditer(pattern)]


def fill(pattern: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders that have a value, and keep the others."""
    return _PLACEHOLDER.sub(lambda found: values.get(found["name"], found[0]), pattern)


def as_regex(pattern: str) -> str:
    """Return a regular expression in which each placeholder matches within one path segment."""
    literals = _PLACEHOLDER.sub("\0", pattern).split("\0")
    return "[^/]+".join(map(re.escape, literals))


def splits(pattern: str, text: str, known: Mapping[str, str]) -> Iterator[dict[str, str]]:
    """Yield every way to give values to a pattern's parts so that it spells a text.

    Each result includes the parts that are already known. There can be several results:
    `{app}-{env}` fits `web-shop-prod` in two ways, and the caller must not pick one by chance.
    """
    first = _PLACEHOLDER.search(pattern)
    if first is None:
        if pattern == text:
            yield dict(known)
        return
    if not text.startswith(pattern[: first.start()]):
        return

    # Try each value for the first placeholder. A value is not empty, and has no slash.
    rest = text[first.start() :]
    segment = rest.partition("/")[0]
    for length in range(1, len(segment) + 1):
        value = segment[:length]
        is_allowed = not first["choices"] or value in first["choices"].split("|")
        if is_allowed and known.get(first["name"], value) == value:
            yield from splits(
                pattern[first.end() :], rest[length:], {**known, first["name"]: value}
            )
