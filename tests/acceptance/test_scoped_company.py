"""Everyday edits of a realistic configuration, with the real AWS provider on moto."""

import pytest

from pyengine.client.terraform.plan_file import read_plan
from tests.support.clouds.cloud import running_cloud
from tests.support.clouds.relay import shown, was_relayed
from tests.support.modules.company import ALIAS, EDITS, FILES, PROVIDER, cloud_variables
from tests.support.modules.scoped_plans import (
    block_of,
    files_of,
    install_providers,
    is_native,
    kl,
    named,
    run,
    skip_checksums,
)
from tests.support.modules.terraform import Terraform, programs

pytestmark = pytest.mark.slow

# Comparing all of a relayed full plan takes three more runs, so one edit for each action does it.
WHOLE = (
    "a third subnet",
    "a shared tag",
    "a replaced topic",
    "a rename with moved",
    "a resource that is forgotten",
)
# Every CI run makes this edit. The others are costly.
MAIN = "a third subnet"
assert EDITS.keys() >= {MAIN, *WHOLE}


@pytest.fixture(scope="module")
def prod(service, tmp_path_factory):
    folder = tmp_path_factory.mktemp("company") / "envs" / "prod"
    terraform = Terraform(folder, next(iter(programs().values())))
    terraform.point_at(service.backend().address)
    install_providers(terraform, "aws", "archive")
    with running_cloud() as url:
        terraform.variables.update(cloud_variables(url), GOGC="400", KL_LOG="info")
        for name, text in (files_of(FILES, 1) | {"providers.tf": PROVIDER + ALIAS}).items():
            terraform.write(text, name)
        terraform("init")
        skip_checksums(terraform)
        terraform.apply()
        run(terraform, "plan -changed -detailed-exitcode")
        yield terraform


def _changes(terraform, name):
    """test_plan_file.py checks this reader. `show -json` would double the time."""
    plan = read_plan(
        terraform.folder / name,
        lambda: terraform("show", "-json", name).encode(),
        tofu="tofu" in terraform.program[0],
    )
    return {each.address: (each.actions, each.moved_from, each.detail) for each in plan.changes}


@pytest.mark.costly
@pytest.mark.parametrize(
    "edit", [pytest.param(edit, marks=[] if edit == MAIN else pytest.mark.costly) for edit in EDITS]
)
def test_an_edit(prod, request, edit):
    name, old, new, is_complete = EDITS[edit]
    path = prod.folder / name
    before = path.read_text() if old else ""
    request.addfinalizer(lambda: path.write_text(before) if old else path.unlink())
    path.write_text(before.replace(old, new, 1))
    done = run(prod, f"plan -f {name} -refresh=false -allow-incomplete -out=file.plan")
    automatic = run(prod, "plan -changed -refresh=false -out=changed.plan")
    prod("plan", "-refresh=false", "-out=full.plan")
    full, scoped = _changes(prod, "full.plan"), _changes(prod, "file.plan")

    assert all(was_relayed(each, "aws") for each in (done, automatic))
    if edit in WHOLE:
        assert was_relayed(run(prod, "plan -refresh=false -out=whole.plan"), "aws")
        assert shown(kl(prod), "whole.plan") == shown(kl(prod), "full.plan")
    assert is_native(done.err)
    assert is_native(automatic.err)
    assert "planning again" not in done.err + automatic.err
    assert _changes(prod, "changed.plan") == full != {}
    assert scoped == {address: full[address] for address in scoped}
    left_out = {block_of(address) for address in full.keys() - scoped.keys()}
    assert named(done.err, left_out) == left_out, done.err
    assert (not left_out) == is_complete, left_out
