"""Plans in Markdown, for a pull request. They have addresses and attribute names, but no values."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import Struct

from cli.configuration.addresses import node_of
from cli.configuration.graph import ALL
from cli.output import escaped, shorten
from cli.terraform.plan_file import Plan, name_action
from pyengine.wording import count

_MOST_BYTES: Final = 31_500  # a comment on Bitbucket takes 32,000 characters
_TOTALS: Final = {
    "delete": ("to destroy", "destroyed"),
    "create": ("to add", "added"),
    "update": ("to change", "changed"),
    "import": ("to import", "imported"),
    "move": ("to move", "moved"),
    "forget": ("to forget", "forgotten"),
    "invoke": ("to invoke", "invoked"),
}
# A word that Markdown would format, or turn into a link or a mention.
_MARKUP: Final = re.compile(r"[][`*<>&~@#$\\]|(?<![^\W_])_|_(?![^\W_])|://|www\.")


class ChangeRecord(Struct, frozen=True, omit_defaults=True):
    """A planned change without its values. An action's invocation has the actions ("invoke",).

    attributes: the names that an update changes. forced_by: those that force a replacement.
    """

    address: str
    actions: tuple[str, ...]
    attributes: tuple[str, ...] = ()
    forced_by: tuple[str, ...] = ()
    deposed: str = ""
    moved_from: str | None = None
    is_import: bool = False
    is_tainted: bool = False

    @property
    def kind(self) -> str:
        """Return "resource", "data", "output" or "action"."""
        return node_of(self.address).kind

    @property
    def changes_object(self) -> bool:
        """Return whether this counts in Terraform's totals."""
        return self.kind not in ("data", "output")

    @property
    def destroys(self) -> bool:
        """Return whether an object is destroyed, also as part of a replacement."""
        return self.changes_object and "delete" in self.actions

    @property
    def action(self) -> str:
        """Return a description such as "move and update"."""
        return name_action(self.actions, is_move=bool(self.moved_from), is_import=self.is_import)

    def details(self, quote: Callable[[str], str] = str) -> str:
        """Return the attributes, or why the object is replaced."""

        def names(attributes: Iterable[str]) -> str:
            return shorten([quote(name) for name in attributes if name != ALL])

        parts = [names(self.attributes)]
        if forcing := names(self.forced_by):
            parts.append(f"forced by {forcing}")
        if self.moved_from:
            parts.append(f"from {quote(self.moved_from)}")
        if self.is_tainted:
            parts.append("it is tainted")
        if self.deposed:
            parts.append(f"the deposed object {self.deposed}")
        return "; ".join(filter(None, parts))


def records_of(plan: Plan) -> list[ChangeRecord]:
    """Return the changes of a plan, destructive ones first."""
    found = [
        ChangeRecord(
            change.address,
            change.actions,
            tuple(sorted(change.updated)),
            tuple(sorted(change.forced_by)),
            change.deposed,
            change.moved_from,
            change.is_import,
            change.is_tainted,
        )
        for change in plan.changes
        if change.node.kind != "ephemeral"
    ]
    found += [ChangeRecord(address, ("invoke",)) for address in plan.invocations]
    return sorted(found, key=lambda change: (not change.destroys, change.address))


def totals(changes: Iterable[ChangeRecord], *, is_applied: bool = False) -> str:
    """Count as Terraform does, destruction first: "1 to destroy, 2 to add"."""
    found = Counter[str]()
    for change in (change for change in changes if change.changes_object):
        found.update(change.actions)
        found.update({"import": int(change.is_import), "move": int(bool(change.moved_from))})
    parts = [
        f"{found[key]:,} {applied if is_applied else planned}"
        for key, (planned, applied) in _TOTALS.items()
        if found[key]
    ]
    return ", ".join(parts) or "no resource changes"


def describe(changes: Sequence[ChangeRecord]) -> str:
    """Count the objects by action, and the outputs: "1 to replace, 2 outputs"."""
    objects = sorted((not c.destroys, c.action) for c in changes if c.changes_object)
    parts = [f"{number:,} to {action}" for (_, action), number in Counter(objects).items()]
    if outputs := sum(change.kind == "output" for change in changes):
        parts.append(count(outputs, "output"))
    return ", ".join(parts) or "no resource changes"


@dataclass(frozen=True)
class Section:
    """The notices and changes of one root module. name: "" if it is the only one."""

    name: str
    notices: Sequence[str]
    changes: Sequence[ChangeRecord]


def as_markdown(
    title: str,
    headline: str,
    sections: Sequence[Section],
    results: Sequence[tuple[str, str, str]] = (),
    notices: Sequence[str] = (),
) -> str:
    """Return as much as fits into a comment. results: name, result and details of each root."""
    lines = [f"### {title}", "", f"**{headline}**"]
    rows = [_row(code(name), result, _prose(detail[:300])) for name, result, detail in results]
    lines += _table(("Root", "Result", "Details"), rows, _MOST_BYTES // 2)
    lines += _bullets(notices, 4000)
    # Each section has a share, and the earlier ones also get what the later ones do not need.
    room = _MOST_BYTES - _size(lines)
    share = max(room // max(len(sections), 1), 1000)
    needs = [_size(_section(section, share)) for section in sections]
    for number, section in enumerate(sections):
        if room < min(needs[number], 1000):
            rest = count(len(sections) - number, "more root module")
            lines += ["", f"The changes of {rest} are in the log."]
            break
        added = _section(section, max(min(share, room), room - sum(needs[number + 1 :])))
        lines += added
        room -= _size(added)
    return "\n".join([*lines, ""])


def code(text: str) -> str:
    """Return any string as inline code."""
    fence, space = "`" * (text.count("`") + 1), " " * ("`" in text)
    return f"{fence}{space}{escaped(text)}{space}{fence}"


def _section(section: Section, room: int) -> list[str]:
    lines = ["", f"#### {code(section.name)}"] if section.name else []
    lines += _bullets(section.notices, room // 2)
    rows = [_row(c.action, code(c.address), c.details(code)) for c in section.changes]
    return lines + _table(("Action", "Address", "Details"), rows, room - _size(lines))


def _table(headings: Sequence[str], rows: Sequence[str], room: int) -> list[str]:
    shown = _fitting(rows, room - 100, "| | and {:,} more | |")
    return ["", _row(*headings), "|---|---|---|", *shown] if rows else []


def _bullets(notices: Sequence[str], room: int) -> list[str]:
    bullets = [f"- {_prose(notice[:1000])}" for notice in notices]
    return ["", *_fitting(bullets, room, "- and {:,} more")] if bullets else []


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _prose(text: str) -> str:
    """Set only those words as code that would otherwise be markup."""
    return " ".join(code(word) if _MARKUP.search(word) else escaped(word) for word in text.split())


def _fitting(lines: Sequence[str], room: int, more: str) -> list[str]:
    for number, line in enumerate(lines):
        room -= _size([line])
        if room < 0:
            return [*lines[:number], more.format(len(lines) - number)]
    return list(lines)


def _size(lines: Sequence[str]) -> int:
    return sum(len(line.encode()) + 1 for line in lines)
