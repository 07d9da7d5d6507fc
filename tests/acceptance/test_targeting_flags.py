"""Without -recursive, `-refresh-only -target` and `-exclude` mean what they do in the binary."""

import json

import pytest

from tests.support.clouds.disk import REQUIRED, install_disk, item
from tests.support.modules.scoped_plans import CHAIN, applied, inputs, run


def _apply(terraform, flags, *, is_saved):
    if is_saved:
        run(terraform, f"plan {flags} -out=saved -detailed-exitcode", 2)
        run(terraform, "apply saved")
    else:
        run(terraform, f"apply {flags} -auto-approve")


@pytest.mark.costly
@pytest.mark.parametrize("is_saved", [False, True])
def test_only_the_drift_of_the_target_is_stored(terraform, backend, is_saved):
    disk = install_disk(terraform)
    terraform.write(REQUIRED + item("a") + item("b"))
    terraform("init")
    terraform.apply()
    for path in disk.iterdir():
        path.write_text(json.dumps(json.loads(path.read_text()) | {"size": 5}))
    _apply(terraform, "-refresh-only -target disk_item.a", is_saved=is_saved)
    resources = backend.get().json()["resources"]
    assert [each["instances"][0]["attributes"]["size"] for each in resources] == [5, 1]
    assert json.loads((disk / "a.json").read_text())["size"] == 5


@pytest.mark.slow
def test_a_refresh_of_a_target_applies_no_edit(terraform, backend):
    applied(terraform, CHAIN)
    done = run(terraform, "apply -refresh-only -target=T.a -auto-approve")
    assert "terraform_data.a: Refreshing" in done.out
    assert "terraform_data.other" not in done.out
    assert inputs(backend)["a"] == 1


@pytest.mark.slow
@pytest.mark.opentofu
@pytest.mark.parametrize("is_saved", [False, True])
def test_only_opentofu_excludes_a_resource(terraform, backend, is_saved):
    applied(terraform, CHAIN)
    if "OpenTofu" in terraform("version"):
        _apply(terraform, "-exclude T.a", is_saved=is_saved)
        assert inputs(backend) == {"a": 1, "b": [1, 1], "other": 2}
    else:
        assert "or OpenTofu to skip resources" in run(terraform, "plan -exclude=T.a", 2).err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("plan -exclude=T.a -changed", 2, "use it without -f, -target, -changed"),
        ("plan -exclude=T.a -target=T.b", 2, "use it without -f, -target, -changed"),
        ("apply -exclude=T.a saved", 2, "or a saved plan"),
        ("plan -refresh-only -target=T.a -with-dependents", 2, "leave out -with-dependents"),
        ("apply -refresh-only -changed", 1, "run: kl apply -refresh-only -target=ADDRESS"),
    ],
)
def test_no_flag_is_dropped(terraform, line, code, message):
    assert message in run(terraform, line, code).err
