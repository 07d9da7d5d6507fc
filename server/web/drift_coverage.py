"""The states whose drift is known, and the others. The function kl.last_refreshes decides."""

from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final

from server.web.reader import Reader

_STATES: Final = """
    select r.name, r.objects, r.refreshed_at, r.coverage
    from kl.last_refreshes(%(name)s) as r
    where r.name ilike all (kl.like_patterns(%(terms)s))
"""


@dataclass
class Coverage:
    """The values of drift_coverage.html."""

    total: int = 0
    covered: int = 0
    # Some states are not covered, and those that are have no resources.
    is_unknown: bool = False
    oldest_refresh: datetime | None = None
    # The states that are not covered, by the column `coverage`.
    uncovered: dict[str, list[Any]] = field(default_factory=dict)


async def read_coverage(reader: Reader, name: str | None, terms: str) -> Coverage:
    """Return the coverage of one state, or of all whose names contain the search terms."""
    rows = await reader.rows(_STATES, name=name, terms=terms)
    covered = [row for row in rows if row.coverage == "covered"]
    coverage = Coverage(len(rows), len(covered))
    for row in rows:
        if row.coverage != "covered":
            coverage.uncovered.setdefault(row.coverage, []).append(row)
    coverage.is_unknown = bool(coverage.uncovered) and not any(row.objects for row in covered)
    coverage.oldest_refresh = min(filter(None, (row.refreshed_at for row in rows)), default=None)
    return coverage
