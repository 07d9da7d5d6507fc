"""The manual's recipe for an urgent apply while the server is down."""

import json
import shlex
import shutil
import socket
from dataclasses import replace

import pytest

from tests.support.modules.scoped_plans import kl
from tests.support.project.pages import PAGES, blocks

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("jq"), reason="jq is not on PATH"),
]

WEB, FIX, QUEUE = (f'resource "terraform_data" "{name}" {{}}\n' for name in ("web", "fix", "queue"))


def _follow(terraform, section, exit_code=0):
    page = blocks(PAGES["docs/operate/recovery.md"])
    *_, recipe = (block for block in page if block.section == section)
    script = f"""
        set -e
        export TF_CLI_ARGS_apply=-auto-approve
        terraform() {{ {shlex.join(terraform.program)} "$@"; }}
        kl() {{ {kl(terraform).program[0]} "$@"; }}
        {recipe.text}
    """
    done = replace(terraform, program=("bash", "-c")).attempt(script)
    assert done.exit_code == exit_code, done


def _apply_during_outage(terraform, backend):
    """Return the IDs of the objects in the copy afterwards."""
    terraform.write(WEB + FIX)
    with socket.socket() as refusing:  # bound, but not listening
        refusing.bind(("127.0.0.1", 0))
        terraform.point_at(f"http://127.0.0.1:{refusing.getsockname()[1]}{backend.path}")
        _follow(terraform, "apply-to-the-copy")
    terraform.point_at(backend.address)
    return _ids(json.loads((terraform.folder / "outage.tfstate").read_text()))


def _ids(document):
    return {
        each["name"]: each["instances"][0]["attributes"]["id"] for each in document["resources"]
    }


@pytest.mark.parametrize("is_slice", [False, pytest.param(True, marks=pytest.mark.costly)])
def test_the_result_comes_back(terraform, backend, is_slice):
    terraform.apply(WEB)
    if is_slice:
        backend = backend.slice("web", "terraform_data.web")
        terraform.point_at(backend.address)
    before = _ids(backend.get().json())
    _follow(terraform, "keep-a-copy")
    applied = _apply_during_outage(terraform, backend)
    _follow(terraform, "bring-the-result-back")
    assert _ids(backend.get().json()) == before | {"fix": applied["fix"]}
    terraform("plan", "-detailed-exitcode")


@pytest.mark.costly
def test_an_object_that_the_copy_lacks_survives(terraform, backend):
    terraform.apply(WEB)
    _follow(terraform, "keep-a-copy")
    terraform.apply(WEB + QUEUE)
    before = _ids(backend.get().json())
    applied = _apply_during_outage(terraform, backend)
    _follow(terraform, "bring-the-result-back", exit_code=1)
    assert _ids(backend.get().json()) == before

    _follow(terraform, "if-the-state-has-changed")
    terraform.write("terraform_data.fix\n", "created.txt")
    _follow(terraform, "merge-an-outdated-erroredtfstate")
    assert _ids(backend.get().json()) == before | {"fix": applied["fix"]}
    terraform.write(WEB + FIX + QUEUE)
    terraform("plan", "-detailed-exitcode")
