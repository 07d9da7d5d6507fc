import subprocess
import sys

import pytest

from tests.support.modules.terraform import environment
from tests.support.project.pages import ROOT

SKIPPING = """
import pytest

@pytest.mark.parametrize(
    "reason", ["chromium is not installed", "tofu is not on PATH", "there is no tofu on PATH", "?"]
)
def test_skip(reason):
    pytest.skip(reason)
"""


@pytest.mark.slow
def test_a_run_ends_with_one_line_on_its_skips(tmp_path):
    (tmp_path / "test_it.py").write_text(SKIPPING)
    command = [sys.executable, "-m", "pytest", "-p", "tests.conftest", tmp_path]
    variables = environment(PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    printed = subprocess.check_output(command, cwd=ROOT, env=variables, text=True)
    last = printed.splitlines()[-1]
    assert last.startswith("Skipped 4 for lack of chromium, other tools, tofu. To run them")
