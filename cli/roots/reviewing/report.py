"""The table at the end of a run, its Markdown summary, and the output of `-list`."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import click

from cli.output import print_table, shorten
from cli.planning.summary import HEADER, code
from cli.roots.finding.order import Order
from cli.roots.finding.repository import Repository
from cli.roots.outcome import RootOutcome, Status
from cli.roots.root import DiscoveredRoot
from cli.roots.skipping.survey import Survey
from pyengine.wording import count

_MOST_BYTES: Final = 31_500  # a comment on Bitbucket takes 32,000 characters
_QUIET: Final = (Status.UNCHANGED, Status.SKIPPED)


def print_outcomes(
    repository: Repository, outcomes: Mapping[DiscoveredRoot, RootOutcome], *, explain: bool
) -> None:
    """Print the roots with changes first. Only count the unchanged ones, unless `explain`."""
    click.echo()
    listed = _listed(repository, outcomes)
    listed += [
        (r, outcomes[r]) for r in repository.roots if explain and outcomes[r].status in _QUIET
    ]
    if listed:
        rows = [(root.name, each.status.value, each.detail or None) for root, each in listed]
        print_table(("root", "result", "details"), rows, optional=())
        click.echo()
    click.echo(totals(outcomes))


def totals(outcomes: Mapping[DiscoveredRoot, RootOutcome]) -> str:
    """Return a sentence such as "10 roots: 1 with changes, 9 unchanged (8 skipped)"."""
    found = Counter(outcome.status for outcome in outcomes.values())
    skipped = found.pop(Status.SKIPPED, 0)
    found[Status.UNCHANGED] += skipped
    parts = [
        f"{found[status]:,} {'with ' * (status is Status.CHANGED)}{status.value}"
        for status in Status
        if found[status]
    ]
    note = f" ({skipped:,} skipped)" if skipped else ""
    return f"{count(len(outcomes), 'root')}: {', '.join(parts)}{note}"


def notes(
    repository: Repository, survey: Survey, outcomes: Mapping[DiscoveredRoot, RootOutcome]
) -> list[str]:
    """Return the warnings and hints that follow the table."""
    warned = defaultdict(list)  # a root without changes has no section for its notices
    for root in (root for root in repository.roots if not outcomes[root].rows):
        for notice in outcomes[root].notices:
            warned[notice].append(root.name)
    found = [f"{shorten(names)}: {notice}" for notice, names in warned.items()]
    found += repository.warnings
    if unknown := [
        r.name for r in repository.roots if r.has_unknown_reads and r not in repository.errors
    ]:
        found.append(
            f"the order is unknown for {shorten(unknown)}: kl cannot determine which states their"
            " terraform_remote_state blocks read"
        )
    skipped = (root for root, outcome in outcomes.items() if outcome.status is Status.SKIPPED)
    for setting, number in Counter(filter(None, map(survey.setting_of, skipped))).items():
        found.append(f"{count(number, 'root module')} skipped by relying on {setting}")
    if gaining := sum(outcome.could_skip for outcome in outcomes.values()):
        found.append(
            f"{count(gaining, 'root module')} could be skipped with skip_unedited = true in"
            " .kl.toml"
        )
    return found


def as_markdown(
    title: str,
    repository: Repository,
    outcomes: Mapping[DiscoveredRoot, RootOutcome],
    notices: Sequence[str],
) -> str:
    """Return the table, the notices, and as many changes of each root as there is room for."""
    listed = _listed(repository, outcomes)
    lines = [f"### {title}", "", f"**{totals(outcomes)}**", ""]
    rows = [
        f"| {_cell(root.name)} | {each.status.value} | {_cell(each.detail[:300])} |"
        for root, each in listed
    ]
    if rows:
        # If the table is truncated, keep the failures.
        order = sorted(range(len(rows)), key=lambda n: listed[n][1].status is not Status.FAILED)
        kept = len(_fitting([rows[n] for n in order], _MOST_BYTES // 2))
        lines += ["| Root | Result | Details |", "|---|---|---|"]
        lines += [rows[n] for n in sorted(order[:kept])]
        lines += [f"| and {len(rows) - kept:,} more | | |"] * (kept < len(rows)) + [""]
    bullets = [f"- {code(notice[:500])}" for notice in notices]
    shown = _fitting(bullets, 4000)
    lines += shown + [f"- and {len(bullets) - len(shown):,} more"] * (len(shown) < len(bullets))
    detailed = [(root, each) for root, each in listed if each.rows]
    room = _MOST_BYTES - _size(lines)
    for number, (root, outcome) in enumerate(detailed):
        section = list(
            _section(root, outcome, min(room, max(room // (len(detailed) - number), 1000)))
        )
        if (room := room - _size(section)) < 0:
            rest = count(len(detailed) - number, "more root module")
            lines += ["", f"The changes of {rest} are in the log."]
            break
        lines += section
    return "\n".join([*lines, ""])


def _section(root: DiscoveredRoot, outcome: RootOutcome, room: int) -> Iterator[str]:
    top = ["", f"#### {code(root.name)}", ""]
    if notices := _fitting([f"- {code(notice[:500])}" for notice in outcome.notices], room // 2):
        top += [*notices, ""]
    rows = _fitting(outcome.rows, room - _size(top) - 100)
    yield from (*top, *HEADER, *rows)
    if more := len(outcome.rows) - len(rows):
        yield f"| | and {more:,} more | |"


def describe(repository: Repository, order: Order, survey: Survey) -> list[dict[str, Any]]:
    """Return the rows of `-list`. A root can run after all roots of lower levels."""
    found: dict[DiscoveredRoot, dict[str, Any]] = {}
    known = 0  # the number of levels with roots whose order is known
    for root in repository.roots:
        follows, reason = order.follows[root], survey.reasons[root]
        action = "error" if root in repository.errors else "plan" if reason else "skip"
        active = [other.name for other in follows if found[other]["action"] != "skip"]
        active += [other.name for other in order.cycles[root] if survey.reasons[other]]
        setting = survey.setting_of(root)
        if action == "skip" and active:
            action, reason = "maybe", f"it depends on {shorten(active)}, which may change"
        first = known if root in order.late else 0
        level = max([first, *(found[other]["level"] + 1 for other in follows)])
        if root not in order.late:
            known = max(known, level + 1)
        address = root.address
        found[root] = {
            "name": root.name,
            "directory": root.directory.relative_to(repository.top).as_posix(),
            "state": address and address.state,
            "slice": (address and address.slice) or None,
            "after": [other.name for other in follows],
            "level": level,
            "order_known": not root.has_unknown_reads,
            "action": action,
            "reason": repository.errors.get(root)
            or reason
            or (f"unchanged, by {setting}" if setting else "unchanged"),
        }
    return list(found.values())


def print_list(rows: Sequence[Mapping[str, Any]]) -> None:
    """Print the rows of `describe` as a table."""
    print_table(
        ("root", "state", "after", "action", "reason"),
        [
            (
                row["name"],
                f"{row['state']}?slice={row['slice']}" if row["slice"] else row["state"],
                shorten(row["after"] + ["(unknown)"] * (not row["order_known"]), 4) or None,
                row["action"],
                row["reason"],
            )
            for row in rows
        ],
        optional=(),
    )


def _listed(
    repository: Repository, outcomes: Mapping[DiscoveredRoot, RootOutcome]
) -> list[tuple[DiscoveredRoot, RootOutcome]]:
    found = [(root, outcomes[root]) for root in repository.roots]
    rank = {status: number for number, status in enumerate(Status)}
    return sorted((p for p in found if p[1].status not in _QUIET), key=lambda p: rank[p[1].status])


def _fitting(lines: Sequence[str], room: int) -> list[str]:
    for number, line in enumerate(lines):
        if (room := room - _size([line])) < 0:
            return list(lines[:number])
    return list(lines)


def _size(lines: Sequence[str]) -> int:
    return sum(len(line.encode()) + 1 for line in lines)


def _cell(text: str) -> str:
    return code(text).replace("|", "\\|") if text else ""
