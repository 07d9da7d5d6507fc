"""kl applies only the saved plans of its own minor release, and those of plain Terraform."""

import json
import zipfile
from dataclasses import replace

import pytest

from pyengine.client.applying.saved_plan import read_manifest
from pyengine.errors import KilolockError
from tests.support.modules.scoped_plans import inputs, kl, run
from tests.support.project.releases import Checkout

RELEASE = "9cb378a7"
ENTRY = "kilolock.json"
CONFIGURATION = 'resource "terraform_data" "a" { input = 1 }'


def as_archive(path, entry):
    with zipfile.ZipFile(path, "w") as parts:
        parts.writestr("tfplan", "")
        if entry:
            parts.writestr(ENTRY, entry)


def as_envelope(path, entry):
    path.write_text(f'{{"encrypted_data": "", "{ENTRY}": {entry}}}' if entry else "{}")


@pytest.mark.parametrize("write", [as_archive, as_envelope])
@pytest.mark.parametrize(
    ("entry", "problem"),
    [
        (json.dumps({"lane": "native", "slice": "a"}), "another release"),
        (json.dumps({"lane": "native", "slice": "a", "release": "99.0"}), "another release"),
        (json.dumps({"lane": [], "release": "99.0"}), "another release"),
        ("[]", "is damaged"),
    ],
)
def test_an_unusable_manifest_is_an_error(tmp_path, write, entry, problem):
    write(tmp_path / "plan", entry)
    with pytest.raises(KilolockError, match=f"{problem}.*; plan again"):
        read_manifest(tmp_path / "plan")


def test_a_corrupt_entry_is_an_error(tmp_path):
    plan = tmp_path / "plan"
    as_archive(plan, '{"lane": "native"}')
    plan.write_bytes(plan.read_bytes().replace(b"native", b"nativ3"))
    with pytest.raises(KilolockError, match="is damaged; plan again"):
        read_manifest(plan)


@pytest.mark.parametrize("write", [as_archive, as_envelope])
def test_a_plan_without_an_entry_is_plain_terraforms(tmp_path, write):
    write(tmp_path / "plan", None)
    assert read_manifest(tmp_path / "plan") is None


@pytest.mark.slow
def test_a_plan_of_the_previous_release_is_refused(terraform, backend, tmp_path_factory):
    terraform.apply(CONFIGURATION)
    terraform.write(CONFIGURATION.replace("1", "2"))
    release = Checkout(RELEASE, tmp_path_factory.mktemp("release"))
    replace(kl(terraform), program=release.kl)("plan", "-out=plan")
    before = inputs(backend)

    assert "saved by another release of kl" in run(terraform, "apply plan", 1).err
    assert inputs(backend) == before

    run(terraform, "plan -out=plan")
    run(terraform, "apply plan")
    assert inputs(backend) != before
