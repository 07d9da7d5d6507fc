"""kl plan and kl apply in the directory of a slice, with a token for only that slice."""

import pytest

from tests.support.modules.scoped_plans import apply_scope, inputs, kl
from tests.support.modules.terraform import Folders, programs
from tests.support.states.documents import lock_info, state


@pytest.mark.slow
@pytest.mark.parametrize("name", ["team", "rest"])
def test_plan_and_apply(guarded, tmp_path, name):
    backend = guarded.server.backend()
    backend.post(state())
    backend.slice("team", "terraform_data.team")
    terraform = Folders(tmp_path, next(iter(programs().values())))(backend.slice(name))
    token = guarded.token("state:read", "state:write", name="limited", slice=name)
    terraform.variables.update(TF_HTTP_USERNAME="kl", TF_HTTP_PASSWORD=token, GITHUB_RUN_ID="7")
    block = f'resource "terraform_data" "{name}" {{ input = "%s" }}\n'

    terraform.write(block % "first")
    done = apply_scope(terraform, "-f", "main.tf")
    assert "planning with -target, because" in done.err
    assert "cannot" not in done.err
    terraform.write(block % "second")
    kl(terraform)("plan", "-changed", "-out=saved")
    kl(terraform)("apply", "saved")
    assert inputs(backend) == {name: "second"}
    assert kl(terraform)("state", "list").split() == [f"terraform_data.{name}"]
    assert kl(terraform)("output", "-json").strip() == "{}"
    runs = guarded.server.call("list_apply_runs", state=backend.name)["apply_runs"]
    assert [run["status"] for run in runs] == ["committed"] * 2
    (author,) = guarded.server.call("version_author", state=backend.name)
    assert (author["token_name"], author["ci_run"], author["proven"]) == ("limited", "7", [])

    backend.slice(name).lock(lock_info("held"))
    refused = kl(terraform).attempt("plan", "-f", "main.tf", "-lock-timeout=1ms")
    assert "ann@ci-1 locked" in refused.err
