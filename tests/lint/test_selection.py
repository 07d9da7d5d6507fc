"""Which tests `make test` and `.ci/run` select, by their markers and by the turn."""

import re
import subprocess
import sys
from collections import Counter

import pytest

from tests.support.processes.rotation import TURNS
from tests.support.project.pages import ROOT
from tests.support.servers.clusters import NEWEST, VERSIONS

pytestmark = pytest.mark.slow

TESTS = """
import pytest

pytestmark = pytest.mark.slow

@pytest.mark.quick
def test_main(cluster):
    pass

@pytest.mark.variant
def test_short(cluster):
    pass

@pytest.mark.parametrize("version", ["1.5.7"])
def test_old_terraform(version):
    pass

@pytest.mark.parametrize("commit", ["6c6b1b9", "1be1d32"])
def test_upgrade(cluster, commit):
    pass
"""
COSTLY_TESTS = """
import pytest

def test_cheap():
    pass

@pytest.mark.costly
@pytest.mark.parametrize("binary", [__file__])
def test_with_a_path(binary):
    pass

@pytest.mark.costly
@pytest.mark.parametrize("commit", ["0a484fb", "1be1d32"])
class TestRelease:
    def test_rows(self, commit):
        pass

    def test_tokens(self, commit):
        pass
"""
# One process lists the tests of several turns, because most of its time is imports.
LIST_TURNS = """
import pathlib, sys, pytest
from tests.support.processes import rotation

directory, *numbers = sys.argv[1:]
rotation._TURN_FILE = pathlib.Path(directory, "turn")
for number in numbers:
    rotation._TURN_FILE.write_text(f"{number}\\n")
    print("NEXT TURN")
    pytest.main([*%r, "-W", "ignore::pytest.PytestAssertRewriteWarning", "-m", "turn", directory])
"""
COLLECT = ("-c", "pyproject.toml", "-p", "tests.conftest", "--collect-only", "-q")


def names_in(printed):
    return {line.partition("::")[2] for line in printed.splitlines() if "::" in line}


def selected(directory, *options):
    (directory / "test_it.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", *COLLECT, *options, directory]
    return names_in(subprocess.check_output(command, cwd=ROOT, text=True))


def selected_in_turns(directory, numbers):
    """Return the costly tests for each number in .ci/turn."""
    (directory / "test_it.py").write_text(COSTLY_TESTS)
    command = [sys.executable, "-c", LIST_TURNS % (COLLECT,), directory, *map(str, numbers)]
    printed = subprocess.check_output(command, cwd=ROOT, text=True)
    return [names_in(each.replace(str(directory), "")) for each in printed.split("NEXT TURN")[1:]]


@pytest.fixture(scope="module")
def turns(tmp_path_factory):
    return selected_in_turns(tmp_path_factory.mktemp("turns"), range(7, 7 + TURNS))


def test_make_test_uses_only_the_newest_postgresql(tmp_path):
    assert selected(tmp_path) == {f"test_main[pg{NEWEST}]"}


def test_ci_repeats_main_tests_and_the_longest_upgrade(tmp_path):
    assert selected(tmp_path, "-m", "not costly") == {
        *(f"test_main[pg{version}]" for version in VERSIONS),
        *(f"test_short[pg{version}]" for version in VERSIONS),
        *(f"test_upgrade[pg{version}-6c6b1b9]" for version in VERSIONS),
        f"test_upgrade[pg{NEWEST}-1be1d32]",
        "test_old_terraform[1.5.7]",
    }


def test_ten_consecutive_turns_have_each_costly_test_once(turns):
    assert Counter(name for turn in turns for name in turn) == {
        "test_with_a_path[/test_it.py]": 1,
        "TestRelease::test_rows[0a484fb]": 1,
        "TestRelease::test_rows[1be1d32]": 1,
        "TestRelease::test_tokens[0a484fb]": 1,
        "TestRelease::test_tokens[1be1d32]": 1,
    }


def test_the_tests_of_a_release_have_the_same_turn(turns):
    [turn] = [turn for turn in turns if "TestRelease::test_rows[0a484fb]" in turn]
    assert "TestRelease::test_tokens[0a484fb]" in turn
    assert "TestRelease::test_tokens[1be1d32]" not in turn


def test_another_process_in_another_directory_has_the_same_turns(turns, tmp_path):
    assert selected_in_turns(tmp_path, range(7 - TURNS, 7)) == turns


def test_the_tests_for_the_newest_opentofu_exist():
    """Only the nightly workflow would notice a renamed one."""
    script = (ROOT / ".ci/test-newest-tofu").read_text()
    listed = re.findall(r"(\S+\.py)::(\w+)", script)
    assert listed
    for file, name in listed:
        assert f"def {name}(" in (ROOT / "tests" / file).read_text()
