"""A plan in Markdown, for a pull request. It has addresses and attribute names, but no values."""

from collections import Counter
from typing import Final

from cli.configuration.graph import ALL
from cli.output import escaped, shorten
from cli.planning.rounds import Round
from cli.terraform.plan_file import PlannedChange

_MOST_CHARACTERS: Final = 60_000  # a comment on GitHub takes 65,536
HEADER: Final = ("| Action | Address | Attributes |", "|---|---|---|")


def as_markdown(state: str, last: Round, notices: list[str]) -> str:
    """Return the summary of a final round, destructive changes first."""
    lines = [f"### Plan for {code(state)}", "", f"**{headline(last)}**", ""]
    lines += [f"- {code(notice[:1000])}" for notice in notices[:40]]
    rows = change_rows(last)
    if rows:
        lines += ["", *HEADER]
    size = sum(map(len, lines))
    for number, row in enumerate(rows):
        if (size := size + len(row) + 1) > _MOST_CHARACTERS:
            lines.append(f"| | and {len(rows) - number:,} more | |")
            break
        lines.append(row)
    return "\n".join([*lines, ""])


def headline(last: Round) -> str:
    """Return how many objects a plan creates, updates and so on."""
    totals = Counter(change.action for change in last.plan.managed)
    totals += Counter(invoke=len(last.plan.invocations))
    text = ", ".join(f"{number} to {action}" for action, number in sorted(totals.items()))
    return text or "No resource changes"


def change_rows(last: Round) -> list[str]:
    """Return the rows below `HEADER`, destructive changes first."""
    changes = sorted(last.plan.changes, key=lambda change: (not change.destroys, change.address))
    return [*map(_row, changes), *(_cells("invoke", a) for a in sorted(last.plan.invocations))]


def _row(change: PlannedChange) -> str:
    attributes = shorten([code(name) for name in sorted(change.attributes - {ALL})])
    return _cells(change.action, change.address, attributes)


def _cells(action: str, address: str, attributes: str = "") -> str:
    cells = (action, code(address), attributes)
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def code(text: str) -> str:
    """Return any string as inline code."""
    fence, space = "`" * (text.count("`") + 1), " " * ("`" in text)
    return f"{fence}{space}{escaped(text)}{space}{fence}"
