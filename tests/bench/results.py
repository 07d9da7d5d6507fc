"""The results of one benchmark, and the rules that judge them.

Counts and timings are compared with the record, which a commit may rewrite. The limits on growth
and memory are in the code, so a new record cannot lift them.
"""

from dataclasses import dataclass
from typing import Final

from cli.output import print_table
from tests.bench.record_file import Key, Values, nested

CLOUD_REQUESTS: Final = "cloud requests"
TERRAFORM_RUNS: Final = "Terraform runs"
PLANNED_INSTANCES: Final = "planned instances"
LOADED_OBJECTS: Final = "loaded objects"
SERVER_CALLS: Final = "server calls"
FUNCTION_CALLS: Final = "SQL function calls"
ROWS: Final = "rows read"
MODULES: Final = "imported modules"
TIMING: Final = "ratio of CPU time"

# How much a cost may grow at ten times the size.
CONSTANT: Final = 1.5
LINEAR: Final = 15


@dataclass(frozen=True)
class _Tolerance:
    """How far a value may be from its record."""

    share: float = 0
    # A small count varies by more than the share, because IDs and the order of rows are random.
    at_least: int = 0

    def around(self, value: float) -> float:
        return max(self.share * value, self.at_least)


_TOLERANCES: Final = {
    CLOUD_REQUESTS: _Tolerance(),
    TERRAFORM_RUNS: _Tolerance(),
    PLANNED_INSTANCES: _Tolerance(),
    LOADED_OBJECTS: _Tolerance(),
    SERVER_CALLS: _Tolerance(),
    FUNCTION_CALLS: _Tolerance(0.05, at_least=5),
    ROWS: _Tolerance(0.25, at_least=1000),
    MODULES: _Tolerance(0.05),
    TIMING: _Tolerance(0.5),
}


class Results:
    """Collects the values of a benchmark, so that one miss does not hide the others."""

    def __init__(self) -> None:
        self._values: Values = {}
        self._limited: list[tuple[str, float, float]] = []
        self.exceeded_limits: list[str] = []
        # By how many rows a count may exceed its limit on growth.
        self.spare_rows = _TOLERANCES[ROWS].at_least

    def add(
        self, operation: str, measure: str, size: int, value: float, growth: float = LINEAR
    ) -> None:
        """Add a value for the record. `growth` limits it by that of a tenth of the size."""
        key = Key(operation, measure, size)
        assert key not in self._values, f"{_describe(key)} was measured twice"
        self._values[key] = value
        smaller = self._values.get(Key(operation, measure, size // 10))
        spare = self.spare_rows if measure == ROWS else _TOLERANCES[measure].at_least
        if smaller is not None and value > growth * smaller + spare:
            self.exceeded_limits.append(
                f"{_describe(key)}: {value:,} is over {growth} times {smaller:,}"
            )

    def limit(self, name: str, value: float, limit: float) -> None:
        """Add a value that has a fixed limit instead of a record."""
        self._limited.append((name, value, limit))
        if value > limit:
            self.exceeded_limits.append(f"{name}: {value:.2f} is over {limit}")

    def differences_from(self, recorded: Values) -> list[str]:
        """Describe the values that the record does not allow.

        A lower count is one of them: an outdated record would let the cost return unnoticed.
        """
        differences = [
            f"{_describe(key)}: recorded, but not measured"
            for key in recorded
            if key not in self._values
        ]
        for key, value in self._values.items():
            expected = recorded.get(key, 0)
            if key.measure == TIMING and value < expected:
                continue
            if abs(value - expected) > _TOLERANCES[key.measure].around(expected):
                differences.append(f"{_describe(key)}: {value:,}, recorded {expected:,}")
        return differences

    def new_record(self, recorded: Values) -> Values:
        """Return the values to record. Within half of its tolerance, the old one stays."""
        values = dict(self._values)
        for key in values.keys() & recorded.keys():
            noise = _TOLERANCES[key.measure].around(recorded[key]) / 2
            if abs(values[key] - recorded[key]) <= noise:
                values[key] = recorded[key]
        return values

    def show(self) -> None:
        """Print the values."""
        if self._values:
            sizes = sorted({key.size for key in self._values})
            rows = [
                (operation, measure, *(by_size.get(size, "") for size in sizes))
                for operation, measures in nested(self._values).items()
                for measure, by_size in measures.items()
            ]
            print_table(("operation", "measure", *(f"{size:,}" for size in sizes)), rows)
        if self._limited:
            rows = [(name, f"{value:.2f}", limit) for name, value, limit in self._limited]
            print_table(("", "here", "limit"), rows)


def _describe(key: Key) -> str:
    return f"{key.operation}, {key.measure} at size {key.size:,}"
