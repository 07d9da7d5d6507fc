"""The tables that `make bench` prints: the figures, and their limits."""

from collections.abc import Mapping
from types import MappingProxyType

from cli.output import print_table
from tests.bench import misses


class Table:
    """Rows of one run."""

    def __init__(self) -> None:
        self._rows: dict[str, tuple[float, str]] = {}

    def note(self, name: str, value: float) -> None:
        """Add a number without a limit."""
        self._rows[name] = (value, "")

    def ratio(self, name: str, value: float, most: float) -> None:
        """Add a ratio of two numbers of this run."""
        self._rows[name] = (value, f"≤ {most:g}")
        misses.check(name, value, most)

    limit = ratio

    def show(self) -> None:
        """Print the table."""
        print_table(
            ("", "here", "limit"), [(n, f"{v:.2f}", limit) for n, (v, limit) in self._rows.items()]
        )


class SizeTable:
    """Numbers with a column for each number of objects."""

    def __init__(
        self,
        title: str = "",
        limits: Mapping[str, float] = MappingProxyType({}),
        limited_from: Mapping[str, int] = MappingProxyType({}),
    ) -> None:
        """`limited_from` has the smallest size for a limit that fixed costs would exceed."""
        self._title, self._limits, self._limited_from = title, limits, limited_from
        self.rows: dict[str, dict[int, float]] = {}

    def add(self, size: int, numbers: Mapping[str, float]) -> None:
        """Fill a part of the column of a size."""
        for name, value in numbers.items():
            self.rows.setdefault(name, {})[size] = value
            if name in self._limits and size >= self._limited_from.get(name, 0):
                row = f"{self._title}: {name}" if self._title else name
                misses.check(f"{row}, at {size:,}", value, self._limits[name])

    def show(self) -> None:
        """Print the table."""
        sizes = sorted({size for values in self.rows.values() for size in values})
        print_table(
            (self._title, *(f"{size:,}" for size in sizes), "limit"),
            [
                (
                    name,
                    *(f"{values[size]:.3f}" if size in values else "" for size in sizes),
                    self._describe_limit(name),
                )
                for name, values in self.rows.items()
            ],
        )

    def _describe_limit(self, name: str) -> str:
        if name not in self._limits:
            return ""
        if name in self._limited_from:
            return f"≤ {self._limits[name]:g} from {self._limited_from[name]:,}"
        return f"≤ {self._limits[name]:g}"
