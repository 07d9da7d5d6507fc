"""Word the unmanaged objects that no webhook was told of, and record that one has been.

sql/functions/unmanaged/unmanaged_news.sql has the rule.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from msgspec import Struct

from pyengine.client.connections.webhook import literal
from pyengine.client.refreshing.summary import RefreshTarget
from pyengine.client.refreshing.unmanaged import ListedEnvironment
from pyengine.client.reporter import Reporter
from pyengine.errors import KilolockError
from pyengine.refresh.providers import Session
from pyengine.text.wording import count

T = TypeVar("T")

# These leave most of a message to drift.
_NAMED_BYTES: Final = 4000
_MOST_GAPS: Final = 5


class _Object(Struct, frozen=True):
    """A row of kl.unmanaged_news."""

    account: str
    region: str
    type: str
    resource_id: str
    name: str
    is_inherited: bool


@dataclass
class UnmanagedNews:
    """The lines for a message, and the objects that they cover."""

    lines: list[str] = field(default_factory=list)
    covered: list[tuple[RefreshTarget, list[_Object]]] = field(default_factory=list)

    def mark_announced(self, reporter: Reporter) -> None:
        """Record that the webhook has accepted these lines."""
        for target, objects in self.covered:
            try:
                _call(target, object, "mark_unmanaged_announced", objects=objects)
            except KilolockError as exc:
                reporter.notice(f"the unmanaged objects will be announced again: {exc.message}")


def find_unmanaged_news(
    reporter: Reporter, environments: Sequence[ListedEnvironment]
) -> UnmanagedNews:
    """Name the new objects that fit, count the inherited ones, and say what was not looked at."""
    news = UnmanagedNews()
    named: list[str] = []
    inherited = postponed = 0
    room = _NAMED_BYTES
    for environment in environments:
        covered = []
        for item in _fetch(reporter, environment.target):
            line = f"- {item.account} {item.region}: {item.type} {literal(item.name)}"
            if item.is_inherited:
                inherited += 1
            elif room > 0:
                named.append(line)
                room -= len(line.encode())
            else:
                postponed += 1
                continue
            covered.append(item)
        if covered:
            news.covered.append((environment.target, covered))

    if named:
        news.lines += ["New objects that no state manages", *named]
    if postponed:
        news.lines.append(f"{count(postponed, 'more object')} will follow; see kl unmanaged")
    if inherited:
        news.lines.append(
            f"A first listing has found {count(inherited, 'object')} that no state manages;"
            " see kl unmanaged"
        )
    if news.lines:
        news.lines += _describe_gaps(environments)
    return news


def _describe_gaps(environments: Sequence[ListedEnvironment]) -> list[str]:
    messages = list(dict.fromkeys(gap.message for each in environments for gap in each.gaps))
    lines = [f"Not looked at: {literal(message)}" for message in messages[:_MOST_GAPS]]
    if more := len(messages) - len(lines):
        lines.append(f"kl unmanaged names {count(more, 'more gap')}")
    return lines


def _fetch(reporter: Reporter, target: RefreshTarget) -> list[_Object]:
    try:
        return _call(target, list[_Object], "unmanaged_news")
    except KilolockError as exc:
        reporter.notice(f"cannot list the new unmanaged objects: {exc.message}")
        return []


def _call(target: RefreshTarget, type_: type[T], function: str, **arguments: Any) -> T:  # noqa: ANN401
    result: T = target.use(
        lambda client: Session(client).call(type_, function, state=target.state, **arguments)
    )
    return result
