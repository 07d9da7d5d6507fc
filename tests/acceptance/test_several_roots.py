"""One process plans several root modules, whatever its working directory."""

from contextlib import closing

import pytest

from pyengine.client.planning.entry import plan_request
from pyengine.client.planning.planner import Planner
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.client.planning.request import Request
from tests.support.modules.scoped_plans import applied, kl

TEXT = """
variable "word" {}
R "NAME" { input = [var.word, file("data.txt")] }
-- other.tf --
R "other" {}
-- terraform.tfvars --
word = "NAME"
-- data.txt --
{{old=>NAME}}
"""


@pytest.mark.slow
@pytest.mark.parametrize("scope", [{"files": ["main.tf"]}, {"changed": True}], ids=["f", "changed"])
def test_two_root_modules_from_a_third_directory(
    invocation, folder, service, tmp_path, monkeypatch, scope
):
    roots = {name: folder() for name in ("network", "app")}
    for name, terraform in roots.items():
        address = service.backend().address
        terraform.write(
            f'terraform {{\nbackend "http" {{ address = "{address}" }}\n}}', "backend.tf"
        )
        terraform("init")
        applied(terraform, TEXT.replace("NAME", name))
    for name, value in kl(terraform).environment().items():
        monkeypatch.setenv(name, value)
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path / "elsewhere")
    (tmp_path / "elsewhere" / ".kl.toml").write_text('protocol = "http"')

    for name, terraform in [*roots.items(), *roots.items()]:
        root = RootModule.open(invocation, terraform.folder, tmp_path / "elsewhere")
        with closing(root.runs):
            last = plan_request(Planner(root), Request("plan", [], **scope)).last
        (change,) = last.plan.changes
        assert change.address == f"terraform_data.{name}"
        assert change.after["input"][1] == [name, f"{name}\n"]
        assert root.command("recover") == f"kl -chdir=../{terraform.folder.name} recover"
    assert last.lane == "native-slice"
