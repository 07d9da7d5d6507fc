"""Which tests count as repeats on an older PostgreSQL, and so leave `make test` or `.ci/run`."""

import re
import subprocess
import sys

import pytest

from tests.support.project.pages import ROOT
from tests.support.servers.clusters import NEWEST, VERSIONS

pytestmark = pytest.mark.slow

TESTS = """
import pytest

pytestmark = pytest.mark.slow

@pytest.mark.quick
def test_main(cluster):
    pass

@pytest.mark.parametrize("version", ["1.5.7"])
def test_old_terraform(version):
    pass

@pytest.mark.parametrize("commit", ["6c6b1b9", "1be1d32"])
def test_upgrade(cluster, commit):
    pass
"""


def selected(directory, *options):
    (directory / "test_it.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-c", "pyproject.toml", "-p", "tests.conftest"]
    printed = subprocess.check_output(
        [*command, "--collect-only", "-q", *options, directory], cwd=ROOT, text=True
    )
    return {line.partition("::")[2] for line in printed.splitlines() if "::" in line}


def test_make_test_uses_only_the_newest_postgresql(tmp_path):
    assert selected(tmp_path) == {f"test_main[pg{NEWEST}]"}


def test_ci_repeats_main_tests_and_the_longest_upgrade(tmp_path):
    assert selected(tmp_path, "-m", "not costly") == {
        *(f"test_main[pg{version}]" for version in VERSIONS),
        *(f"test_upgrade[pg{version}-6c6b1b9]" for version in VERSIONS),
        f"test_upgrade[pg{NEWEST}-1be1d32]",
        "test_old_terraform[1.5.7]",
    }


def test_the_tests_for_the_newest_opentofu_exist():
    """Only the nightly workflow would notice a renamed one."""
    script = (ROOT / ".ci/test-newest-tofu").read_text()
    listed = re.findall(r"(\S+\.py)::(\w+)", script)
    assert listed
    for file, name in listed:
        assert f"def {name}(" in (ROOT / "tests" / file).read_text()
