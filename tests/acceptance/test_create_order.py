"""A scoped apply stores `create_before_destroy`, which orders a later deletion."""

import pytest

from tests.support.modules.scoped_plans import is_native, run, with_receipts

FIRST = "lifecycle { create_before_destroy = true }"
SCOPES = ["-changed", pytest.param("-target=T.server", marks=pytest.mark.slow)]


def _configuration(before, after):
    return 'R "group" {}\nR "server" {\ninput = T.group.id\n{{' + f"{before}=>{after}" + "}}\n}"


def _created_first(backend):
    resources = backend.get().json()["resources"]
    return {each["name"] for each in resources if each["instances"][0].get("create_before_destroy")}


@pytest.mark.slow
@pytest.mark.opentofu
@pytest.mark.parametrize("scope", SCOPES)
def test_the_setting_is_stored_for_a_block_and_its_dependencies(terraform, backend, scope):
    with_receipts(terraform, _configuration("", FIRST))
    assert "another lifecycle setting" in run(terraform, f"plan {scope}").err
    assert is_native(run(terraform, f"apply {scope} -auto-approve").err)
    assert _created_first(backend) == {"group", "server"}
    assert "another lifecycle setting" not in run(terraform, f"plan {scope}").err


@pytest.mark.costly
@pytest.mark.parametrize("scope", SCOPES)
def test_a_saved_plan_removes_the_setting(terraform, backend, scope):
    with_receipts(terraform, _configuration(FIRST, ""))
    assert _created_first(backend) == {"group", "server"}
    assert is_native(run(terraform, f"plan {scope} -out=saved").err)
    run(terraform, "apply saved")
    assert _created_first(backend) == set()


@pytest.mark.costly
def test_a_new_block_passes_the_setting_on(terraform, backend):
    with_receipts(
        terraform, 'R "group" {}\n{{=>R "server" {\ninput = T.group.id\n' + FIRST + "\n}\n}}"
    )
    assert is_native(run(terraform, "apply -changed -auto-approve").err)
    assert _created_first(backend) == {"group", "server"}
