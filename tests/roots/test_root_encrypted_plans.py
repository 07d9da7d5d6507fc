"""`show -json` has no stored state, so the guards of an encrypted plan need `state pull`."""

import json
import shutil
from pathlib import Path

import pytest

from pyengine.client.configuration.graph.dependencies import ALL
from pyengine.client.terraform.plan_file import read_plan
from pyengine.client.terraform.state_blocks import Pulled, find_pulled_state
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs
from tests.support.states.documents import instance, resource, state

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
LOCAL = 'provider["example/local"]'
REQUIRED = """
terraform {
  required_providers {
    local = { source = "example/local" }
  }
}
"""
PROVIDERS = f"""{REQUIRED}
provider "local" {{ alias = "new" }}
provider "local" {{
  alias    = "by"
  for_each = toset(["eu", "us"])
}}
"""
REGIONS = "for_each = { eu = 1, us = 1 }\nprovider = local.by[each.key]"


def _file(name, filename, more=""):
    return f'resource "local_file" "{name}" {{\nfilename = "{filename}"\ncontent = ""\n{more}\n}}\n'


def _moved(old, new):
    return f"moved {{\nfrom = local_file.{old}\nto = local_file.{new}\n}}\n"


def _apply_encrypted(repository, text):
    install_providers(repository.terraform, "local")
    mirror = Path(f"{repository.terraform.folder}-providers/registry.opentofu.org")
    shutil.copytree(mirror / "hashicorp", mirror / "example", symlinks=True)
    repository.root("app", PROVIDERS + text)
    encrypted = SETTINGS.replace("STATE", "state { method = method.aes_gcm.m }")
    repository.write("app/keys.tf", encrypted)
    repository.apply(KEY)


def _lost(repository, text):
    """Return the providers for which the guard stops the apply of a configuration."""
    repository.root("app", PROVIDERS + text)
    done = repository.kl(f"apply -recursive -auto-approve {KEY}", 1)
    assert done.results == {"app": "stopped"}
    return done.table["app"][1].split("objects of ")[1].split(";")[0].split(", ")


@pytest.mark.costly
@on_opentofu
def test_the_wrong_account(repository, service):
    a, b, regional = _file("a", "a"), _file("b", "b"), _file("r", "${each.key}", REGIONS)
    _apply_encrypted(repository, a + b + regional)
    before = service.backend(f"{repository.prefix}/app").get().json()
    assert "encrypted_data" in before

    (repository.top / "app/b").unlink()
    switched = _file("b", "b", "provider = local.new")
    assert _lost(repository, a + switched + regional) == [f"{LOCAL}.new"]

    (repository.top / "app/us").unlink()
    renamed = (a + b + regional).replace('"local_file" "', '"local_file" "new_')
    moves = "".join(_moved(name, f"new_{name}") for name in "abr")
    assert _lost(repository, renamed + moves) == [f"{LOCAL}.by"]
    joining = _file("a", "a", 'provider = local.by["eu"]')
    assert _lost(repository, joining + b + regional) == [LOCAL, f"{LOCAL}.by"]

    (repository.top / "app/a").unlink()
    assert _lost(repository, "") == [LOCAL, f"{LOCAL}.by"]  # such a plan lists no drift
    assert service.backend(f"{repository.prefix}/app").get().json() == before


@pytest.mark.costly
@on_opentofu
def test_empty_provider_blocks_and_escaped_keys_are_no_loss(repository):
    def call(default):
        passed = f"{{ local = {default}, local.x = local }}"
        return f'module "m" {{\nsource = "./m"\nproviders = {passed}\n}}\n'

    def keyed(name):
        keys = r'for_each = toset(["$${a}\u00a0%%{\"b\"]."])'
        return _file(name, "keyed", f'{keys}\nprovider = local.by["eu"]')

    empty_blocks = 'provider "local" {}\nprovider "local" { alias = "x" }\n'
    files = _file("b", "b") + _file("c", "c", "provider = local.x")
    repository.write("app/m/main.tf", REQUIRED + empty_blocks + files)
    _apply_encrypted(repository, _file("a", "a") + keyed("old") + call("local"))
    for name in "bc":
        (repository.top / "app" / name).unlink()
    text = _file("a", "a") + keyed("new") + _moved("old", "new") + call("local.new")
    assert _lost(repository, text) == [f"{LOCAL}.new"]


@pytest.mark.costly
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


@pytest.mark.costly
@on_opentofu
def test_a_wrapper_that_hides_the_pulled_state(repository):
    repository.root("app", 'R "a" {}')
    repository.write("app/keys.tf", SETTINGS.replace("STATE", ""))
    wrapper = repository.terraform.folder / "tofu"
    hiding = '[ "$1" = state ] && exit\nexec '
    wrapper.write_text(wrapper.read_text().replace("exec ", hiding))
    assert repository.apply(KEY).results == {"app": "applied"}  # there is no state to hide yet
    done = repository.kl(f"apply -recursive -auto-approve {KEY}", 1)
    assert "state pull printed no state" in done.table["app"][1]


@pytest.mark.parametrize("indent", [None, 2])
def test_a_pulled_state_among_the_lines_of_a_wrapper(tmp_path, indent):
    (tmp_path / "plan").write_text('{"encrypted_data": ""}')
    kept = resource("kept", instance() | {"skip_destroy": True})
    text = json.dumps(
        state(1, kept, resource("plain", instance())), indent=indent, separators=(",", ":")
    )
    pulled = f'{{"version":"1.0"}}\n[command]state pull\n{text}\n::debug::stdout: {{}}\n'.encode()
    stored = Pulled(find_pulled_state(pulled), {})
    plan = read_plan(tmp_path / "plan", lambda: b"{}", lambda: stored, tofu=True)
    assert {node.name for node, _ in plan.state.lost_objects()} == {"kept", "plain"}
    assert {node.name for node in plan.state.never_destroyed()} == {"kept"}
    assert [plan.state.refreshed(node) for node in plan.state.never_destroyed()] == [{ALL}]


@pytest.mark.costly
@on_opentofu
def test_encrypted_states_are_compared_with_imports_and_destroyed(repository):
    settings = SETTINGS.replace("STATE", "state { method = method.aes_gcm.m }")
    imported = 'R "db" {}\nimport {\nto = T.db\nid = "42"\n}'
    repository.root("net", settings + 'output "v" { value = 1 }')
    repository.root("web", settings + 'R "a" {}')
    repository.write("net/db.tf", imported)
    repository.apply(KEY)
    (repository.top / "net/db.tf").rename(repository.top / "web/db.tf")
    assert "imports: terraform_data.db" in repository.plan(KEY).err
    done = repository.kl(f"apply -recursive -destroy -auto-approve {KEY}")
    assert done.results == {"net": "applied", "web": "applied"}
