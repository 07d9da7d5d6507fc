"""Plans in Markdown, for a pull request. They have attribute values only with -values.

A summary has, in this order: the title, the totals, the callouts, the table of root modules, other
notices, and the changes of each root module. Names and messages come from users, so each passes
through `code` or `_prose`, and can neither format the comment nor mention anyone.

A default tag such as the deployer's name changes every object. Such updates come last, and share a
row and a diff, so that they do not bury the real changes.

A comment has a size limit. Each part therefore gets a budget in bytes, and ends with "and N more"
if its lines exceed that budget. The destructions and replacements of all root modules get their
rows before any other change does. A merge applies the whole plan, so if a change or a value is left
out, a line below the totals counts them.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from msgspec.structs import replace

from pyengine.client.notices import FREE_INPUTS, REVERTS_DRIFT, WARNING, Callout, is_warning
from pyengine.client.planning.reporting.change_records import ChangeRecord, describe
from pyengine.client.planning.values.diff import ChangeValues, diff_lines
from pyengine.client.planning.values.fold import ObjectDiff, fold_all
from pyengine.client.text import escaped
from pyengine.text.wording import count, listed

_MOST_BYTES: Final = 31_500  # a comment on Bitbucket takes 32,000 characters
_NOTICES_BYTES: Final = 4000  # for the notices that belong to no root module
_MOST_NOTICE_CHARACTERS: Final = 1000
_LEAST_SECTION_BYTES: Final = 1000
_TABLE_OVERHEAD_BYTES: Final = 100  # for a table's headings and its "and N more"
_CUT_NOTICE_BYTES: Final = 500
_MORE_ROWS: Final = "| | and {:,} more | |"
# A word that Markdown would format, or turn into a link or a mention.
_MARKUP: Final = re.compile(
    r"[][`*<>&~@#$\\!%^{]|(?<![^\W_])_|_(?![^\W_])|://|:[\w+-]+:|www\.|gh-\d", re.IGNORECASE
)
_MOST_BACKTICKS: Final = 20  # GitHub does not recognize a very long fence


@dataclass(frozen=True)
class Section:
    """The notices and changes of one root module."""

    # The root module's name, or "" if it is the only one.
    name: str
    notices: Sequence[str]
    changes: Sequence[ChangeRecord]
    diffs: Sequence[ObjectDiff] = ()


class _ChangeRow(NamedTuple):
    """A row in the table of a section. Updates of the same default tags share one."""

    text: str
    changes: Sequence[ChangeRecord]


def diffs_of(
    changes: Iterable[ChangeRecord],
    values: Iterable[ChangeValues],
    masked_addresses: Mapping[str, str],
) -> list[ObjectDiff]:
    """Return the diff of each change that has values to show, and one for equal default tags."""
    by_object = {(entry.address, entry.deposed): entry for entry in values}
    groups: defaultdict[object, list[ChangeRecord]] = defaultdict(list)
    for change in sorted(changes, key=lambda change: bool(change.default_tags)):
        if entry := by_object.get((change.address, change.deposed)):
            groups[_new_default_tags(change, entry) or change].append(change)

    diffs = []
    for change, *others in groups.values():
        entry = by_object[change.address, change.deposed]
        lines = diff_lines(entry, change.forced_by)
        if not lines and change.actions == ("update",):
            lines = [
                "    # only a sensitivity, a type, an empty value or an order of secrets changes"
            ]
        if lines:
            address = escaped(masked_addresses.get(change.address, change.address))
            heading = f"# {change.action} {address}" + (" (deposed)" if change.deposed else "")
            if others:
                heading += f", and the same default tags of {count(len(others), 'other object')}"
            is_minor = entry.after is None or bool(change.default_tags)
            diffs.append(ObjectDiff([heading, *lines], is_minor))
    return diffs


def _new_default_tags(change: ChangeRecord, values: ChangeValues) -> tuple[tuple[str, str], ...]:
    """Return the changed keys with their masked values, so that no shared diff hides a value."""
    after = values.after or {}
    tags = after.get("tags_all", after.get("terraform_labels"))
    return tuple(
        (key, repr(tags.get(key) if isinstance(tags, dict) else tags))
        for key in change.default_tags
    )


def section_of(
    name: str,
    notices: Sequence[str],
    changes: Sequence[ChangeRecord],
    values: Iterable[ChangeValues],
    masked_addresses: Mapping[str, str],
) -> Section:
    """Return a root module's part of a summary, with secret instance keys masked."""
    masked = [
        replace(
            change,
            address=masked_addresses.get(change.address, change.address),
            moved_from=masked_addresses.get(change.moved_from or "", change.moved_from),
        )
        for change in changes
    ]
    for address, masked_address in masked_addresses.items():
        notices = [notice.replace(address, masked_address) for notice in notices]
    return Section(name, notices, masked, diffs_of(changes, values, masked_addresses))


def as_markdown(
    title: str,
    headline: str,
    sections: Sequence[Section],
    results: Sequence[tuple[str, str, str]] = (),
    notices: Sequence[str] = (),
    callouts: Sequence[Callout] = (),
) -> str:
    """Return as much as fits into a comment.

    `results` has the name, result and details of each root. The warnings among all notices form a
    callout, which follows the given ones. Those of reverted drift form another, which comes first.
    """
    reverts, warnings = _warnings_of([*sections, Section("", notices, ())])
    callouts = [callout for callout in (reverts, *callouts, warnings) if callout.entries]
    counts = [count(len(callout.entries), callout.noun) for callout in callouts]
    top = [f"### {'; '.join([title, *counts])}", "", f"**{headline}**"]
    budget = _MOST_BYTES - _size(top) - _CUT_NOTICE_BYTES

    # The callouts may take a third of the comment, and the table half of the remainder.
    lines = []
    for callout in callouts:
        lines += _callout(callout, budget // 3 // len(callouts))
    rows = [_result_row(*result, callouts) for result in results]
    lines += _table(("Root", "Result", "Details"), rows, (budget - _size(lines)) // 2)
    lines += _bullets(notices, _NOTICES_BYTES)

    sections = [section for section in sections if section.changes or not section.name]
    changes, cut_notice = _sections(sections, budget - _size(lines))
    return "\n".join([*top, *cut_notice, *lines, *changes, ""])


def code(text: str) -> str:
    """Return any string as inline code."""
    if text.count("`") > _MOST_BACKTICKS:
        text = text.replace("`", "\\x60")
    # The fence must be longer than any run of backticks inside, and must not touch one.
    fence = "`" * (text.count("`") + 1)
    space = " " if "`" in text else ""
    return f"{fence}{space}{escaped(text) or ' '}{space}{fence}"


def _warnings_of(sections: Iterable[Section]) -> tuple[Callout, Callout]:
    """Return the warnings of reverted drift, and all others."""
    entries = []
    for section in sections:
        warnings = filter(is_warning, section.notices)
        entries += [(section.name, warning.removeprefix(WARNING)) for warning in warnings]
    reverts = [(name, text) for name, text in entries if text.startswith(REVERTS_DRIFT)]
    others = [(name, text) for name, text in entries if not text.startswith(REVERTS_DRIFT)]
    return Callout("drift warning", reverts), Callout("warning", others)


def _callout(callout: Callout, budget: int) -> list[str]:
    bullets = []
    for name, message in callout.entries:
        prefix = f"{code(name)}: " if name else ""
        bullets.append(f"> - {prefix}{_prose(_abbreviated(message))}")
    heading = f"> \N{WARNING SIGN} **{count(len(bullets), callout.noun)}**"
    return ["", heading, ">", *_fitting(bullets, budget, "> - and {:,} more in the log")]


def _result_row(name: str, result: str, detail: str, callouts: Iterable[Callout]) -> str:
    for callout in callouts:
        if number := sum(root == name for root, _ in callout.entries):
            result += f", **{count(number, callout.noun)}**"
    return _row(code(name), result, _prose(detail[:300]))


def _sections(sections: Sequence[Section], budget: int) -> tuple[list[str], list[str]]:
    """Return the lines of the sections that fit, and those of the notice on what does not."""
    share = max(budget // max(len(sections), 1), _LEAST_SECTION_BYTES)
    heads = [_head_of(section, share // 2) for section in sections]
    rows = list(map(_rows_of, sections))
    lengths = _count_fitting(heads, rows, budget)

    tables, diffs, omitted = [], [], []
    for section, head, own_rows, length in zip(sections, heads, rows, lengths, strict=True):
        left_out = [change for row in own_rows[length:] for change in row.changes]
        if left_out:
            omitted.append(left_out)
        if length or not section.name:
            tables.append(head + _change_table(own_rows[:length], len(left_out)))
            diffs.append(section.diffs)

    # Values get only what the tables leave.
    folds, omitted_values = fold_all(diffs, budget - sum(map(_size, tables)))
    lines = []
    for table, fold in zip(tables, folds, strict=True):
        lines += table + fold
    return lines, _cut_notice(omitted, omitted_values)


def _head_of(section: Section, budget: int) -> list[str]:
    heading = ["", f"#### {code(section.name)}"] if section.name else []
    return heading + _bullets(section.notices, budget)


def _rows_of(section: Section) -> list[_ChangeRow]:
    """Return the rows of a section: destructive changes first, and default tags last."""
    rows = []
    retagged = defaultdict(list)
    for change in sorted(section.changes, key=lambda change: not change.destroys):
        if change.default_tags:
            retagged[change.default_tags].append(change)
        else:
            text = _row(change.action, code(change.address), change.details(code))
            rows.append(_ChangeRow(text, [change]))
    for keys, changes in retagged.items():
        objects = listed([code(change.address) for change in changes], 3)
        tags = listed(list(map(code, keys)))
        rows.append(_ChangeRow(_row("update", objects, f"only default tags: {tags}"), changes))
    return rows


def _count_fitting(
    heads: Sequence[list[str]], rows: Sequence[list[_ChangeRow]], budget: int
) -> list[int]:
    """Return how many rows of each section fit.

    The sections take turns, so that a large one does not crowd out the others. All destructive rows
    have their turns first.
    """
    turns = sorted(
        (not row.changes[0].destroys, position, number)
        for number, own_rows in enumerate(rows)
        for position, row in enumerate(own_rows)
    )
    lengths = [0] * len(rows)
    for _, position, number in turns:
        budget -= _size([rows[number][position].text])
        if position == 0:
            budget -= _size(heads[number]) + _TABLE_OVERHEAD_BYTES
        if budget < 0:
            break
        lengths[number] += 1
    return lengths


def _change_table(rows: Sequence[_ChangeRow], omitted: int) -> list[str]:
    lines = [row.text for row in rows]
    if omitted:
        lines.append(_MORE_ROWS.format(omitted))
    return _with_headings(("Action", "Address", "Details"), lines)


def _cut_notice(omitted: Sequence[Sequence[ChangeRecord]], omitted_values: int) -> list[str]:
    """Count what a summary leaves out. `omitted` has the changes of each root module."""
    parts = []
    if omitted:
        changes = [change for of_root in omitted for change in of_root]
        where = count(len(omitted), "root module")
        parts.append(f"{count(len(changes), 'change')} in {where} ({describe(changes)})")
    if omitted_values:
        parts.append(f"the values of {count(omitted_values, 'change')}")
    if not parts:
        return []
    left_out = ", and ".join(parts)
    return ["", f"**This summary is cut.** It leaves out {left_out}. The log has the whole plan."]


def _table(headings: Sequence[str], rows: Sequence[str], budget: int) -> list[str]:
    return _with_headings(headings, _fitting(rows, budget - _TABLE_OVERHEAD_BYTES, _MORE_ROWS))


def _with_headings(headings: Sequence[str], rows: Sequence[str]) -> list[str]:
    return ["", _row(*headings), "|---|---|---|", *rows] if rows else []


def _bullets(notices: Sequence[str], budget: int) -> list[str]:
    """List the notices except for warnings, which are in a callout.

    The free inputs come first, and may take most of the budget, because the review relies on them.
    """
    free = [notice for notice in notices if notice.startswith(FREE_INPUTS)]
    others = [notice for notice in notices if notice not in free and not is_warning(notice)]
    texts = [*(_abbreviated(notice, budget // 2) for notice in free), *map(_abbreviated, others)]
    bullets = [f"- {_prose(text)}" for text in texts]
    return ["", *_fitting(bullets, budget, "- and {:,} more")] if bullets else []


def _abbreviated(notice: str, most: int = _MOST_NOTICE_CHARACTERS) -> str:
    if len(notice) <= most:
        return notice
    return f"{notice[:most]} ... (the log has the rest)"


def _row(*cells: str) -> str:
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _prose(text: str) -> str:
    """Set only those words as code that would otherwise be markup."""
    return " ".join(code(word) if _MARKUP.search(word) else escaped(word) for word in text.split())


def _fitting(lines: Sequence[str], budget: int, more: str) -> list[str]:
    """Return the lines within the budget, then the template `more` with the number of the rest."""
    for number, line in enumerate(lines):
        budget -= _size([line])
        if budget < 0:
            return [*lines[:number], more.format(len(lines) - number)]
    return list(lines)


def _size(lines: Sequence[str]) -> int:
    return sum(len(line.encode()) + 1 for line in lines)
