"""The tables that `make figures` prints."""

from collections.abc import Mapping

from cli.output import print_table


class Table:
    """Rows of one run."""

    def __init__(self) -> None:
        self._rows: dict[str, float] = {}

    def note(self, name: str, value: float) -> None:
        """Add a row."""
        self._rows[name] = value

    def show(self) -> None:
        """Print the table."""
        print_table(("", "here"), [(name, f"{value:.2f}") for name, value in self._rows.items()])


class SizeTable:
    """Numbers with a column for each number of objects."""

    def __init__(self, title: str = "") -> None:
        self._title = title
        self.rows: dict[str, dict[int, float]] = {}

    def add(self, size: int, numbers: Mapping[str, float]) -> None:
        """Fill a part of the column of a size."""
        for name, value in numbers.items():
            self.rows.setdefault(name, {})[size] = value

    def show(self) -> None:
        """Print the table."""
        sizes = sorted({size for values in self.rows.values() for size in values})
        print_table(
            (self._title, *(f"{size:,}" for size in sizes)),
            [
                (name, *(f"{values[size]:.3f}" if size in values else "" for size in sizes))
                for name, values in self.rows.items()
            ],
        )
