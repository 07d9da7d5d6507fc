"""How a run of benchmarks ends: with its misses, and an exit status that tells."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.releases import ROOT

pytestmark = pytest.mark.slow

_BENCHMARK = """
import pytest
from tests.bench.table import SizeTable, Table

@pytest.mark.bench
def test_example():
    {statement}
"""


def run_benchmark(directory: Path, statement: str) -> tuple[int, list[str]]:
    """Return the exit status, and the lines of the final list with single spaces."""
    path = directory / "test_example.py"
    path.write_text(_BENCHMARK.format(statement=statement))
    (directory / "pytest.ini").write_text("[pytest]\nmarkers = bench\n")
    plugins = ("-p", "tests.bench.conftest", "-p", "no:schemathesis")
    command = [sys.executable, "-m", "pytest", "-s", *plugins, path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    ending = done.stdout.partition("## Misses\n")[2]
    return done.returncode, [" ".join(line.split()) for line in ending.splitlines()]


def test_a_figure_at_its_limit_is_no_miss(tmp_path: Path) -> None:
    status, lines = run_benchmark(tmp_path, "Table().ratio('read', 1.15, 1.15)")
    assert lines == ["None: every figure is within its limit."]
    assert status == 0


def test_each_miss_is_listed(tmp_path: Path) -> None:
    statement = """
    Table().ratio("read", 1.2, 1.15)
    table = SizeTable("objects", {"write": 2}, limited_from={"write": 100})
    table.add(10, {"write": 4})
    table.add(100, {"write": 3, "without a limit": 5})
    """
    status, lines = run_benchmark(tmp_path, statement)
    assert lines[1:] == [
        "test_example.py::test_example read 1.200 1.15",
        "test_example.py::test_example objects: write, at 100 3.000 2",
    ]
    assert status == 1


def test_a_failed_benchmark_is_not_reported_as_within_its_limits(tmp_path: Path) -> None:
    status, lines = run_benchmark(tmp_path, "raise TimeoutError")
    assert lines == ["A benchmark failed or was interrupted, so some limits were not checked."]
    assert status == 1
