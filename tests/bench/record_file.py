"""Read and write recorded.toml, which has the expected values of `make bench`."""

import fcntl
import json
import re
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

PATH: Final = Path(__file__).with_name("recorded.toml")
POSTGRESQL: Final = 18  # the major version on which the values are recorded
_HEADER: Final = """\
# What each operation costs, as { size = value }. A count that is left out is 0.
# `make bench` checks this file, and `make bench-record` rewrites it.
"""


class Key(NamedTuple):
    """Identifies one value of a benchmark."""

    operation: str
    measure: str
    size: int


Values = dict[Key, float]


def read(benchmark: str, path: Path = PATH) -> Values:
    """Return the recorded values of a benchmark."""
    with _locked(path):
        operations = tomllib.loads(path.read_text()).get(benchmark, {})
    return {
        Key(operation, measure, int(size)): value
        for operation, measures in operations.items()
        for measure, by_size in measures.items()
        for size, value in by_size.items()
    }


def write(benchmark: str, values: Values, path: Path = PATH) -> None:
    """Replace the values of a benchmark, and keep those of the others that still exist."""
    with _locked(path):
        benchmarks = tomllib.loads(path.read_text())
        benchmarks[benchmark] = nested(values)
        lines = _HEADER.splitlines()
        for name in sorted(benchmarks.keys() & _benchmarks_in(path.parent)):
            for operation, measures in benchmarks[name].items():
                lines += ["", f"[{name}.{json.dumps(operation)}]"]
                for measure, by_size in measures.items():
                    pairs = ", ".join(f"{size} = {value}" for size, value in by_size.items())
                    lines.append(f"{json.dumps(measure)} = {{ {pairs} }}")
        path.write_text("\n".join(lines) + "\n")


def nested(values: Values) -> dict[str, dict[str, dict[int, float]]]:
    """Return the values other than 0 by operation, measure and size."""
    operations = {}
    for key, value in values.items():
        if value:
            measures = operations.setdefault(key.operation, {})
            measures.setdefault(key.measure, {})[key.size] = value
    return operations


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    """The benchmarks run in two processes."""
    with path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _benchmarks_in(directory: Path) -> set[str]:
    source = "".join(path.read_text() for path in directory.glob("test_*.py"))
    return set(re.findall(r"(?m)^def (test_\w+)", source))
