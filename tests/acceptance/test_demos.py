"""The demos of the Makefile, one of them with a smaller state."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.modules.terraform import environment

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).parents[2] / "examples"


def _run(name: str, *words: str) -> str:
    """Run a demo as `make` does. Return what it prints."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(
        [EXAMPLES / name / "demo.sh", *words],
        check=False,
        capture_output=True,
        text=True,
        timeout=240,
        env=environment(PATH=path, TF_CLI_CONFIG_FILE=os.devnull),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.quick
def test_the_demos_avoid_common_extensions_of_posix_tools() -> None:
    extensions = re.compile(
        r"\b(?:sed|grep) .*\\[|+?sSwWbt]|\bsed -\w*[irEz]|\bgrep -\w*[oPABC]|\bcp -[ra]"
        r"|(?<![\w-])(?:mktemp|seq|timeout|realpath|readlink|mapfile) "
    )
    scripts = "".join(path.read_text() for path in EXAMPLES.rglob("*.sh"))
    assert "start_server" in scripts
    assert extensions.findall(scripts) == []


@pytest.mark.costly
def test_demo() -> None:
    printed = _run("demo")
    assert re.search(r" (apply|import) +10 +~4 ", printed)  # the history
    assert "module.site[*]" in printed or 'module.site["lima"]' in printed


@pytest.mark.costly
def test_drift_demo() -> None:
    printed = _run("drift")
    assert 'random_pet.web  ["keepers.image"]' in printed
    assert "ingress + tcp 22 0.0.0.0/0" in printed.partition("older drift")[2]
    assert "tcp 443" not in printed


@pytest.mark.costly
def test_roots_demo() -> None:
    printed = _run("roots")
    assert "4 roots: 4 unchanged (4 skipped)" in printed
    assert "1 to update (preview after database)" in printed
    assert "terraform_data.vpc in dns: its range overlaps a VPC in network" in printed
    assert "the plan failed on the planned outputs of network" in printed


@pytest.mark.costly
def test_big_demo() -> None:
    printed = _run("big-state", "10", "10")
    assert "kl: terraform planned 1 of 103 blocks" in printed
    assert "Error acquiring the state lock" in printed
    for line in ("ann: Apply complete! Resources: 1 added", "carol: Apply complete!"):
        assert line in printed
    assert "3 objects rolled back" in printed
    stopped, skipped = printed.split("-auto-approve -skip-reverts\n")
    assert "this plan may undo the work of ann" in stopped
    assert 'left out: terraform_data.record["ann"]' in skipped
    assert "Apply complete! Resources: 1 added, 0 changed, 0 destroyed" in skipped
    assert printed.count("No changes.") == 3  # the first plan, and one for each slice
