"""A test that hangs fails, wherever it hangs, and the run continues."""

import subprocess
import sys

import pytest

from tests.support.project.pages import ROOT

pytestmark = pytest.mark.slow

HANGING = """
from threading import Event

import pytest

pytestmark = pytest.mark.timeout(1)

@pytest.fixture
def hanging_setup():
    Event().wait()

@pytest.fixture
def hanging_teardown():
    yield
    Event().wait()

def test_setup(hanging_setup):
    pass

def test_cleanup_and_teardown(hanging_teardown):
    try:
        Event().wait()
    finally:
        Event().wait()

@pytest.mark.timeout(300)
def test_next():
    pass
"""
LIMITED = """
import signal

import pytest

@pytest.mark.parametrize("minutes", [
    5,
    pytest.param(30, marks=pytest.mark.slow),
    pytest.param(60, marks=[pytest.mark.slow, pytest.mark.repeat]),
    pytest.param(60, marks=pytest.mark.bench),
    pytest.param(90, marks=[pytest.mark.costly, pytest.mark.timeout(5400)]),
])
def test_limit(minutes):
    seconds_left, _ = signal.getitimer(signal.ITIMER_REAL)
    assert minutes - 4 < seconds_left / 60 <= minutes
"""


def run_tests(directory, source, *options):
    (directory / "test_it.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-c", "pyproject.toml", "-p", "tests.conftest"]
    arguments = ["-q", "-m", "", *options, directory]
    return subprocess.run(
        [*command, *arguments], cwd=ROOT, text=True, stdout=subprocess.PIPE, check=False
    ).stdout


def test_a_worker_ends_each_wait_and_runs_the_next_test(tmp_path):
    assert "1 failed, 1 passed, 2 errors" in run_tests(tmp_path, HANGING, "-n", "1")


def test_the_limit_depends_on_the_kind_of_test(tmp_path):
    assert "5 passed" in run_tests(tmp_path, LIMITED)
