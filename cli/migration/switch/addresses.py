"""Write the new address of a reader whose old arguments vary.

The varying expressions stay in it. A value that the switch has not seen must fail the plan, and
never select another state.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from cli.migration.store import STATE_FILE
from cli.migration.switch.left import LeftError
from cli.migration.switch.sources import SourceState
from pyengine.quoting import quoted

# A quoted template: the text before its first interpolation, the rest, and the text after the last.
_TEMPLATE: Final = re.compile(r'"([^"\\$%]*)((?:[^"\\$%]*\$\{[^{}~"]*\})+)([^"\\$%]*)"')
Target = tuple[SourceState, str]  # the old arguments, and the new URL


def pattern_of(expression: str) -> str:
    """Return a regular expression for the values of an expression."""
    if not _TEMPLATE.fullmatch(expression):
        return ".*"
    return ".*".join(map(re.escape, re.split(r"\$\{[^{}]*\}", expression[1:-1])))


def as_template(
    name: str, expression: str, targets: Sequence[Target], all_urls: Collection[str]
) -> str | None:
    """Return one argument's template as an address, if it selects these states and no others."""
    if not (match := _TEMPLATE.fullmatch(expression)):
        return None
    before, middle, after = match.groups()
    ending = after.removesuffix(f"/{STATE_FILE}").removesuffix(".tfstate")
    starts = set()
    for source, url in targets:
        rest = (source.values[name] or "").removeprefix(before).removesuffix(after) + ending
        starts.add(url.removesuffix(rest) if url.endswith(rest) else None)
    start = starts.pop()
    if starts or start is None:
        return None
    template = f'"{start}{middle}{ending}"'
    others = set(all_urls) - {url for _, url in targets}
    return None if any(re.fullmatch(pattern_of(template), url) for url in others) else template


def as_lookup(varying: Mapping[str, str], targets: Sequence[Target]) -> list[str]:
    """Return the lines of a map from the varying parts of the arguments. Raises LeftError."""
    parts = {name: _varying_part(name, expression) for name, expression in varying.items()}
    table: dict[str, str] = {}
    for source, url in targets:
        key = "/".join(
            (source.values[name] or "").removeprefix(before).removesuffix(after)
            for name, (before, _, after) in parts.items()
        )
        if table.setdefault(quoted(key), url) != url:
            raise LeftError("its arguments select different states in different root modules")
    # cli.configuration.evaluation must be able to evaluate the selector.
    selector = "/".join(template for _, template, _ in parts.values())
    only = re.fullmatch(r"\$\{(.*)\}", selector) if selector.count("${") == 1 else None
    index = only[1].strip() if only else f'"{selector}"'
    width = max(map(len, table))
    rows = [f"{key:<{width}} = {quoted(url)}" for key, url in sorted(table.items())]
    if len(rows) == 1:
        return [f"{{ {rows[0]} }}[{index}]"]
    return ["{", *(f"  {row}" for row in rows), f"}}[{index}]"]


def _varying_part(name: str, expression: str) -> tuple[str, str, str]:
    """Return the constant start of a value, a template for the rest, and its constant end."""
    if name == "workspace":  # null and "" mean the default one
        return "", f'${{coalesce({expression}, "default")}}', ""
    if match := _TEMPLATE.fullmatch(expression):
        return match[1], match[2], match[3]
    return "", f"${{{expression}}}", ""
