"""Which values fail a benchmark, and what a new record keeps. These are ordinary tests."""

import pytest

from tests.bench import record_file
from tests.bench.record_file import Key
from tests.bench.results import CONSTANT, FUNCTION_CALLS, ROWS, TERRAFORM_RUNS, TIMING, Results

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("measure", "value", "is_allowed"),
    [
        (TERRAFORM_RUNS, 10_000, True),
        (TERRAFORM_RUNS, 10_010, False),
        (FUNCTION_CALLS, 10_500, True),
        (FUNCTION_CALLS, 10_510, False),
        (ROWS, 12_500, True),
        (ROWS, 12_510, False),
        (ROWS, 7_490, False),
        (TIMING, 15_010, False),
        (TIMING, 1, True),
    ],
)
def test_each_measure_has_its_tolerance(measure, value, is_allowed):
    results = Results()
    results.add("plan", measure, 10, value)
    assert (results.differences_from({Key("plan", measure, 10): 10_000}) == []) == is_allowed


def test_a_new_or_missing_count_is_a_difference():
    results = Results()
    results.add("plan", TERRAFORM_RUNS, 10, 2)
    assert results.differences_from({Key("apply", TERRAFORM_RUNS, 10): 2}) == [
        "apply, Terraform runs at size 10: recorded, but not measured",
        "plan, Terraform runs at size 10: 2, recorded 0",
    ]


def test_limits_need_no_record():
    results = Results()
    results.add("plan", TERRAFORM_RUNS, 10, 2, CONSTANT)
    results.add("plan", TERRAFORM_RUNS, 100, 4, CONSTANT)
    results.limit("memory", 3, 2.5)
    assert results.exceeded_limits == [
        "plan, Terraform runs at size 100: 4 is over 1.5 times 2",
        "memory: 3.00 is over 2.5",
    ]


def test_a_new_record_ignores_noise():
    results = Results()
    results.add("read", ROWS, 10, 10_100)
    results.add("write", ROWS, 10, 12_000)
    read, write = Key("read", ROWS, 10), Key("write", ROWS, 10)
    assert results.new_record({read: 10_000, write: 10_000}) == {read: 10_000, write: 12_000}


def test_a_new_record_keeps_the_other_existing_benchmarks(tmp_path):
    (tmp_path / "test_example.py").write_text("def test_one(): ...\ndef test_other(): ...\n")
    path = tmp_path / "recorded.toml"
    path.write_text(
        "test_one.old.rows.10 = 1\ntest_other.read.rows.10 = 2\ntest_gone.read.rows.10 = 3\n"
    )
    values = {Key('plan "a.tf"', ROWS, 10): 4}
    record_file.write("test_one", values, path)
    assert record_file.read("test_one", path) == values
    assert record_file.read("test_other", path) == {Key("read", "rows", 10): 2}
    assert record_file.read("test_gone", path) == {}
