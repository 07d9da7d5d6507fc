"""Check what the clients of a chaos test have noted against what the database has."""

import json
from bisect import bisect
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from math import inf
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.servers.clusters import Connection

# The longest lease of a client that was killed. A refused one goes before later ones as long.
_SECONDS_AFTER = 31
_LISTS = """
    select
        h.state_name, coalesce(substring(h.address from '"(.*)"'), h.name),
        h.attributes #> '{input,value}', h.create_version_no, h.delete_version_no
    from kl.resource_history as h
    order by h.state_name, h.address, h.create_version_no
"""
_LOCKS = """
    select state.name, held.info
    from kl_internal.reservations as held
    join kl_internal.states as state on state.id = held.state_id
    where held.expires_at is null
"""
_LAST_NOTES = 15
# A refresh always makes a version.
_TWICE = """
    select v.state_id, v.version_no
    from kl_internal.state_versions as v
    join kl_internal.state_versions as b
        on b.state_id = v.state_id and b.version_no = v.version_no - 1
    where b.digest = v.digest and v.source <> 'refresh'
"""


@dataclass
class Claim:
    """When a client held a part of a state, or waited for it."""

    who: str
    scope: frozenset[tuple[str, str]]  # states and names of objects
    since: float
    until: float


class Seen(NamedTuple):
    """What a client wrote or read: the last number in the list of each object."""

    who: str
    state: str
    since: float
    until: float
    numbers: dict[str, int]


@dataclass
class Notes:
    """What the clients noted."""

    written: list[Seen] = field(default_factory=list)
    read: list[Seen] = field(default_factory=list)
    lost: set[int] = field(default_factory=set)
    claims: list[Claim] = field(default_factory=list)
    refused: list[tuple[Claim, str]] = field(default_factory=list)  # with who was in the way
    counts: Counter[str] = field(default_factory=Counter)
    seconds: list[float] = field(default_factory=list)  # of each request, until its answer

    def add(self, file: Path) -> None:
        """Read the notes of one client. If it was killed, another process went on with them."""
        claim: Claim | None = None
        for line in _lines(file):
            match line["event"]:
                case "hold":
                    if claim:  # killed: its lease has run out, or will
                        claim.until = claim.since + _SECONDS_AFTER
                    scope = frozenset((line["state"], name) for name in line["scope"])
                    claim = Claim(line["who"], scope, line["at"], float("inf"))
                    self.claims.append(claim)
                case "free" if claim:
                    claim.until, claim = line["at"], None
                case "refused" if claim:
                    asked = Claim(claim.who, claim.scope, claim.since, line["at"])
                    self.refused.append((asked, line["holder"]))
                case "written" | "read" as event:
                    seen = (line[key] for key in ("who", "state", "since", "at", "seen"))
                    (self.written if event == "written" else self.read).append(Seen(*seen))
                case "lost":
                    self.lost.add(line["number"])
                case "answer":
                    self.counts["requests"] += 1
                    self.counts["sent again"] += line["attempts"] - 1
                    self.seconds.append(line["seconds"])


def check(files: Iterable[Path], conn: Connection) -> Notes:
    """Compare the notes with the database, which nobody uses any more."""
    files = list(files)
    notes = Notes()
    for file in files:
        notes.add(file)
    history = conn.execute(_LISTS.encode()).fetchall()
    stored: list[int] = []
    for before, after in _steps(history):
        assert after[:-1] == before, "a writer did not see what another one had written"
        stored.append(after[-1])
    assert len(stored) == len(set(stored)), "a write was made twice"
    written = {number for each in notes.written for number in each.numbers.values()}
    assert written <= set(stored), "an acknowledged write is lost"
    assert not notes.lost & set(stored), "a refused write was made"
    assert conn.execute(_TWICE).fetchall() == [], "a write has two versions"
    _check_order(notes, history)

    for asked, holder in notes.refused:
        assert any(
            claim.who == holder
            and claim.scope & asked.scope
            and claim.since < asked.until
            and asked.since < claim.until
            for claim in notes.claims
        ), f"{asked.who} was refused for {holder}, who had nothing of it"

    damage = "select s.state_name, v.* from kl.states as s, kl.verify_state(s.state) as v"
    assert conn.execute(damage.encode()).fetchall() == []
    locks = [describe_lock(state, info, files) for state, info in conn.execute(_LOCKS)]
    assert not locks, "a lock needs a person:\n" + "\n".join(locks)
    return notes


def describe_lock(state: str, info: dict[str, Any], files: Iterable[Path]) -> str:
    """Return a lock, and the last notes of the client that holds it."""
    description = [f"{state}: {json.dumps(info)}"]
    for file in files:
        lines = list(_lines(file))
        if any((line["state"], line["who"]) == (state, info["Who"]) for line in lines):
            description += [f"  {json.dumps(line)}" for line in lines[-_LAST_NOTES:]]
    return "\n".join(description)


def _steps(history: list[tuple[Any, ...]]) -> Iterator[tuple[list[int], list[int]]]:
    """Yield the list of an object before and after each change."""
    last: tuple[Any, ...] = ()
    for state, name, numbers, *_ in history:
        if last[:2] == (state, name):
            yield last[2], numbers
        else:
            assert numbers == [0]
        last = (state, name, numbers)


def _check_order(notes: Notes, history: list[tuple[Any, ...]]) -> None:
    """Check that everybody saw one version, and none older than what somebody had seen before."""
    lives = {  # the versions that have a number at the end of a list
        (state, name, numbers[-1]): (created, deleted or inf)
        for state, name, numbers, created, deleted in history
    }
    known: dict[str, list[tuple[float, int]]] = {}  # when, and which version
    for seen in sorted(notes.written + notes.read, key=attrgetter("until")):
        spans = [lives.get((seen.state, *item), (inf, 0)) for item in seen.numbers.items()]
        first, end = max(span[0] for span in spans), min(span[1] for span in spans)
        assert first < end, f"{seen.who} saw half a write: {seen.numbers}"
        before = known.setdefault(seen.state, [(0, 0)])
        _, newest = before[bisect(before, (seen.since,)) - 1]
        assert newest < end, f"{seen.who} saw an old version: {seen.numbers}"
        before.append((seen.until, max(int(first), before[-1][1])))


def _lines(file: Path) -> Iterator[dict[str, Any]]:
    """Yield the notes in a file. The last one before a SIGKILL may be a half one."""
    for text in file.read_text("utf-8").splitlines():
        if text.startswith("{") and text.endswith("}"):
            yield json.loads(text)
