"""Word the new findings as lines of a message, and choose those that fit, worst news first."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from pyengine.client.connections.webhook import literal
from pyengine.client.refreshing.news import Finding, News
from pyengine.text.wording import count, listed

_MOST_LINES: Final = 30  # of one state
_MOST_ADDRESSES: Final = 5  # in one line
_HEADING_BYTES: Final = 250


@dataclass(frozen=True)
class Line:
    """A line of the message, with the findings that it covers."""

    text: str
    news: News

    @property
    def urgency(self) -> int:
        """Return the rank of the line. The lowest comes first."""
        return min(finding.urgency for finding in self.news.findings)

    @property
    def is_tolerated(self) -> bool:
        """Return whether no plan would undo these changes."""
        return self.news.findings[0].drift_kind == "tolerated"


def choose_lines(news: Sequence[News], room: int) -> list[Line]:
    """Return the most urgent lines of all states that fit into `room` bytes."""
    lines = [line for of_state in news for line in _lines_of(of_state)]
    chosen = []
    room -= _HEADING_BYTES
    for line in sorted(lines, key=lambda line: line.urgency):
        room -= len(line.text.encode()) + 1
        if room < 0:
            break
        chosen.append(line)
    return chosen


def _lines_of(news: News) -> list[Line]:
    """Return a state's first lines, and one that counts what its first refresh has inherited."""
    groups: dict[int, list[Finding]] = defaultdict(list)
    inherited = []
    for number, finding in enumerate(news.findings):
        if finding.is_inherited:
            inherited.append(finding)
        else:
            groups[number if finding.line is None else finding.line].append(finding)

    # The chat sees only the elements of shared arguments, so the others may read alike.
    by_words: dict[tuple[str, str], list[Finding]] = defaultdict(list)
    for _, findings in sorted(groups.items()):
        by_words[_describe(findings), findings[0].drift_kind] += findings

    start = f"- {literal(news.outcome.summary.state)}:"
    lines = [
        Line(f"{start} {words}", replace(news, findings=findings))
        for (words, _), findings in list(by_words.items())[:_MOST_LINES]
    ]
    if inherited:
        words = f"{count(len(inherited), 'older finding')} from before its first refresh"
        lines.append(Line(f"{start} {words}", replace(news, findings=inherited)))
    return lines


def _describe(findings: Sequence[Finding]) -> str:
    """Name the objects of a line, and their change. If their values differ, name only the field."""
    names = list(dict.fromkeys(map(_name_object, findings)))
    changes = {finding.change for finding in findings}
    change = changes.pop() if len(changes) == 1 else findings[0].field
    objects = listed(names, _MOST_ADDRESSES)
    if change is None:
        return objects
    return f"{objects}{':' if len(names) > 1 else ''} {literal(change)}"


def _name_object(finding: Finding) -> str:
    deposed = finding.deposed and f"(deposed {finding.deposed})"
    return " ".join(map(literal, filter(None, (finding.address, deposed))))
