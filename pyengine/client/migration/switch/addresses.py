"""Write the Kilolock address for a terraform_remote_state block whose old arguments vary.

The varying expressions stay in the address. For `key = "live/${var.env}/net.tfstate"`, it is a
template if that is safe, and otherwise a lookup in a map:

    address = "https://SERVER/v1/states/${var.env}/net"
    address = { "prod" = "https://SERVER/v1/states/prod/net" }[var.env]

A value that `kl migrate switch` has not seen must fail the plan, and never select another state.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from pyengine.client.migration.switch.sources import SourceState
from pyengine.client.migration.switch.unswitched import CannotSwitchError
from pyengine.client.terraform.backend import STATE_FILE
from pyengine.hcl.quoting import quoted

# A quoted template: the text before its first interpolation, the rest, and the text after the last.
_TEMPLATE: Final = re.compile(r'"([^"\\$%]*)((?:[^"\\$%]*\$\{[^{}~"]*\})+)([^"\\$%]*)"')
# A state that the block can read: its arguments for the old backend, and its URL in Kilolock.
Target = tuple[SourceState, str]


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
    # A state's name lacks the end of its file's name.
    ending = after.removesuffix(f"/{STATE_FILE}").removesuffix(".tfstate")

    # Each URL must consist of one common start, the interpolated text, and that ending.
    starts = set()
    for source, url in targets:
        rest = (source.values[name] or "").removeprefix(before).removesuffix(after) + ending
        starts.add(url.removesuffix(rest) if url.endswith(rest) else None)
    if len(starts) > 1 or None in starts:
        return None
    start = starts.pop()

    template = f'"{start}{middle}{ending}"'
    others = set(all_urls) - {url for _, url in targets}
    selects_other_state = any(re.fullmatch(pattern_of(template), url) for url in others)
    return None if selects_other_state else template


def as_lookup(varying: Mapping[str, str], targets: Sequence[Target]) -> list[str]:
    """Return the lines of a lookup whose keys are the varying parts of the arguments.

    `varying` has the expression of each such argument. Raises CannotSwitchError if one key would
    stand for two states.
    """
    parts = {name: _varying_part(name, expression) for name, expression in varying.items()}
    urls_by_key: dict[str, str] = {}
    for source, url in targets:
        key = "/".join(
            (source.values[name] or "").removeprefix(before).removesuffix(after)
            for name, (before, _, after) in parts.items()
        )
        if urls_by_key.setdefault(quoted(key), url) != url:
            raise CannotSwitchError(
                "its arguments select different states in different root modules"
            )

    # pyengine.client.configuration.values.evaluation must be able to evaluate the selector.
    selector = "/".join(template for _, template, _ in parts.values())
    lone_expression = re.fullmatch(r"\$\{(.*)\}", selector) if selector.count("${") == 1 else None
    index = lone_expression[1].strip() if lone_expression else f'"{selector}"'

    width = max(map(len, urls_by_key))
    rows = [f"{key:<{width}} = {quoted(url)}" for key, url in sorted(urls_by_key.items())]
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
