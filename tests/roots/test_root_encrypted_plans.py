"""`show -json` has no stored state, so the guards of an encrypted plan need `state pull`."""

import json
import shutil
from pathlib import Path

import pytest

from cli.terraform.plan_file import read_plan
from tests.support.documents import instance, resource, state
from tests.support.scoped_plans import install_providers
from tests.support.terraform import programs

on_opentofu = pytest.mark.parametrize(
    "repository", ["tofu"] if "tofu" in programs() else [], indirect=True
)

KEY = "-var=key=a-passphrase-for-this-test"
SETTINGS = """
variable "key" {}
terraform {
  encryption {
    key_provider "pbkdf2" "k" {
      passphrase = var.key
      iterations = 200000
    }
    method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
    plan { method = method.aes_gcm.m }
    STATE
  }
}
"""
# The guard leaves out hashicorp/local. Under another name, it stands for a cloud's provider.
PROVIDERS = """
terraform {
  required_providers {
    local = { source = "example/local" }
  }
}
provider "local" { alias = "new" }
provider "local" {
  alias    = "by"
  for_each = toset(["eu", "us"])
}
"""
REGIONS = "for_each = { eu = 1, us = 1 }\nprovider = local.by[each.key]"


def _file(name, filename, more=""):
    return f'resource "local_file" "{name}" {{\nfilename = "{filename}"\ncontent = ""\n{more}\n}}\n'


def _moved(old, new):
    return f"moved {{\nfrom = local_file.{old}\nto = local_file.{new}\n}}\n"


@pytest.mark.slow
@on_opentofu
def test_the_wrong_account(repository, service):
    def lost(text):
        repository.root("app", PROVIDERS + text)
        done = repository.kl(f"apply -recursive -auto-approve {KEY}", 1)
        assert service.backend(f"{repository.prefix}/app").get().json() == before
        assert done.results == {"app": "stopped"}
        return done.table["app"][1].split("objects of ")[1].split(";")[0].split(", ")

    install_providers(repository.terraform, "local")
    mirror = Path(f"{repository.terraform.folder}-providers/registry.opentofu.org")
    shutil.copytree(mirror / "hashicorp", mirror / "example", symlinks=True)
    a, b, regional = _file("a", "a"), _file("b", "b"), _file("r", "${each.key}", REGIONS)
    repository.root("app", PROVIDERS + a + b + regional)
    encrypted = SETTINGS.replace("STATE", "state { method = method.aes_gcm.m }")
    repository.write("app/keys.tf", encrypted)
    repository.apply(KEY)
    before = service.backend(f"{repository.prefix}/app").get().json()
    assert "encrypted_data" in before
    local = 'provider["example/local"]'

    (repository.top / "app/b").unlink()
    assert lost(a + _file("b", "b", "provider = local.new") + regional) == [f"{local}.new"]
    (repository.top / "app/us").unlink()
    renamed = (a + b + regional).replace('"local_file" "', '"local_file" "new_')
    assert lost(renamed + "".join(_moved(n, f"new_{n}") for n in "abr")) == [f"{local}.by"]
    (repository.top / "app/a").unlink()
    assert lost("") == [local, f"{local}.by"]  # without a block, the plan lists no drift


@pytest.mark.slow
@on_opentofu
def test_the_destruction_of_a_generated_configuration_file(repository):
    def planned(text):
        repository.root("net", text)
        return repository.client()(
            f"-chdir={repository.top}/net", "plan", "-target=local_file.a", KEY
        )

    install_providers(repository.terraform, "local")
    repository.root("net", _file("a", "${each.value}", 'for_each = { x = "x", g = "g.tf" }'))
    repository.write("net/keys.tf", SETTINGS.replace("STATE", ""))
    repository.apply(KEY)
    beside_a_move = _file("a", "x", "for_each = { y = 1 }") + _moved('a["x"]', 'a["y"]')
    assert 'local_file.a["g"] will be destroyed' in planned(beside_a_move)
    (repository.top / "net/x").unlink()  # the provider has neither a block nor an object left
    assert 'local_file.a["g"] will be destroyed' in planned("")


@pytest.mark.parametrize("indent", [None, 2])
def test_a_pulled_state_among_the_lines_of_a_wrapper(tmp_path, indent):
    (tmp_path / "plan").write_text('{"encrypted_data": ""}')
    kept = resource("kept", instance() | {"skip_destroy": True})
    text = json.dumps(
        state(1, kept, resource("plain", instance())), indent=indent, separators=(",", ":")
    )
    pulled = f'{{"version":"1.0"}}\n[command]state pull\n{text}\n::debug::stdout: {{}}\n'.encode()
    plan = read_plan(tmp_path / "plan", lambda: b"{}", lambda: pulled, tofu=True)
    assert {node.name for node, _ in plan.state.lost_objects()} == {"kept", "plain"}
    assert {node.name for node in plan.state.never_destroyed()} == {"kept"}
