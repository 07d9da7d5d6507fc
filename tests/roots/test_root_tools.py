"""kl with the user's wrapper, variable files, arguments for init, and plugin cache."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import programs
from tests.support.network.network_mirror import network_mirror
from tests.support.teams.monorepo import git_module

pytestmark = pytest.mark.slow

NULL = 'resource "null_resource" "a" {}'
NODES = 'variable "n" { default = 1 }\nR "a" { count = var.n }'
ENCRYPTED_PLANS = """
    key_provider "pbkdf2" "k" {
      passphrase = "a passphrase for this test"
      iterations = 200000
    }
    method "aes_gcm" "m" { keys = key_provider.pbkdf2.k }
    plan { method = method.aes_gcm.m }
"""


def _binary(repository):
    return repository.terraform.folder / Path(repository.terraform.program[0]).name


def _exit_code(repository, root, line):
    """Run kl in one root module."""
    client = repository.client(KL_IAC_BIN=str(_binary(repository)))
    done = client.attempt(f"-chdir={repository.top / root}", *line.split())
    assert "Traceback" not in done.err
    return done.exit_code


def _wrap(repository, script):
    """Replace the `exec` of the logged binary. RUN stands for the real one."""
    path = _binary(repository)
    before, _, run = path.read_text().rpartition("exec ")
    path.write_text(before + script.replace("RUN", run.strip()) + "\n")


@pytest.mark.costly
def test_a_wrapper_that_hides_the_exit_code(repository):
    repository.root("net", 'R "a" { input = "one" }\noutput "v" { value = T.a.input }')
    repository.root("app", 'READ(net)\nR "a" { input = O.net.v }')
    repository.apply()
    _wrap(repository, 'echo "[command]$*"; RUN; echo "::debug::exitcode: $?"')
    repository.edit("net/main.tf", "one", "two")
    assert repository.plan("-detailed-exitcode", 2).results == {"net": "changes", "app": "changes"}
    assert _exit_code(repository, "net", "plan -detailed-exitcode") == 2
    assert _exit_code(repository, "net", "plan -f main.tf -detailed-exitcode -out=saved") == 2
    assert _exit_code(repository, "net", "apply saved") == 0
    assert _exit_code(repository, "net", "plan -detailed-exitcode -out=saved") == 0
    assert repository.apply().results["app"] == "applied"


def test_an_errored_plan_fails_without_a_message_or_an_exit_code(repository):
    fails = 'lifecycle {\nprecondition {\ncondition = path.root == ""\nerror_message = "No."\n}\n}'
    repository.root("a", f'R "a" {{\n{fails}\n}}')
    _wrap(repository, "RUN 2>/dev/null; true")
    assert repository.plan(code=1).table == {"a": ("failed", "the plan failed")}


@pytest.mark.costly
def test_a_reported_error_stores_no_receipt(repository):
    repository.root("a", NODES)
    repository.apply()
    repository.write("a/terraform.tfvars", "n = 1\nzone = eu west")
    for _ in range(2):
        assert repository.plan(code=1).results == {"a": "failed"}
    assert repository.listed("-changed")["a"]["action"] == "plan"


@pytest.mark.costly
def test_a_variable_file_that_terraform_cannot_read(repository, service):
    repository.root("a", NODES)
    repository.write("a/prod.tfvars", "n = 2")
    repository.apply("-var-file=prod.tfvars")
    before = service.backend(f"{repository.prefix}/a").get().json()
    repository.write("a/prod.tfvars", "n = 2\nzone = eu west")
    repository.apply("-var-file=prod.tfvars", 1)
    assert (
        _exit_code(repository, "a", "apply -changed -auto-approve -json -var-file=missing.tfvars")
        == 1
    )
    assert (
        _exit_code(repository, "a", "plan -f main.tf -no-color -var-file=missing.tfvars -out=saved")
        == 1
    )
    assert _exit_code(repository, "a", "apply -changed -auto-approve -var-file=/dev/stdin") == 1
    assert _exit_code(repository, "a", "plan -var-file=prod.tfvars -out=saved") == 1
    assert _exit_code(repository, "a", "plan -json -var-file=missing.tfvars -out=saved") == 1
    assert not (repository.top / "a/saved").exists()
    assert service.backend(f"{repository.prefix}/a").get().json() == before

    os.mkfifo(repository.top / "a/pipe")
    with subprocess.Popen(["/bin/sh", "-c", "echo n = 2 >a/pipe"], cwd=repository.top) as writer:
        try:
            assert (
                _exit_code(repository, "a", "plan -changed -detailed-exitcode -var-file=pipe") == 0
            )
        finally:
            writer.kill()


@pytest.mark.costly
@pytest.mark.opentofu
def test_init_follows_its_arguments(repository):
    def runs_init(arguments):
        return "init" in repository.kl("plan -recursive", TF_CLI_ARGS_init=arguments).runs["a"]

    repository.root("a", 'R "a" {}')
    repository.write("a/backend.hcl", "retry_max = 1")
    assert runs_init("-backend-config=password=first")
    assert runs_init("-backend-config=password=second -backend-config backend.hcl")
    assert not runs_init("-backend-config=password=second -backend-config backend.hcl")
    repository.write("a/backend.hcl", "retry_max = 3")
    assert runs_init("-backend-config=password=second -backend-config backend.hcl")
    assert '"second"' in (repository.top / "a/.terraform/terraform.tfstate").read_text()
    assert b"second" not in (repository.top / "a/.terraform/kl/initialized").read_bytes()
    assert [runs_init("-upgrade"), runs_init("-upgrade")] == [True, True]


@pytest.mark.costly
@pytest.mark.opentofu
def test_init_follows_a_link_and_a_computed_source(repository):
    for name in ("one", "two", "three"):
        repository.write(f"modules/{name}/main.tf", f'R "a" {{ input = "{name}" }}')
    link = repository.top / "modules/current"
    link.symlink_to("one")
    repository.root("a", 'locals { at = "../modules/current/" }\nmodule "m" { source = local.at }')
    floating = git_module(repository, 'R "a" { input = "old" }')
    repository.write("a/floating.tf", floating.replace('"m"', '"m_floating"'))
    repository.apply()
    git_module(repository, 'R "a" { input = "new" }')
    link.unlink()
    link.symlink_to("two")
    done = repository.plan()
    assert '"one" -> "two"' in done.out
    assert done.table["a"] == ("changes", "1 to update")
    repository.edit("a/main.tf", "current", "three")
    done = repository.plan()
    assert '"one" -> "three"' in done.out
    assert done.table["a"] == ("changes", "1 to update")
    assert "init" not in repository.plan().runs["a"]
    (repository.top / "a/.terraform/modules/modules.json").write_text("")
    assert '"one" -> "three"' in repository.plan().out


@pytest.mark.costly
@pytest.mark.parametrize(("text", "code"), [("", 0), ("{", 1)])
def test_a_damaged_module_manifest(repository, text, code):
    repository.root("a", 'R "a" {}')
    repository.apply()
    (repository.top / "a/.terraform/modules").mkdir()
    (repository.top / "a/.terraform/modules/modules.json").write_text(text)
    assert ("modules.json is corrupt" in repository.plan(code=code).out) == bool(code)


@pytest.mark.costly
@pytest.mark.opentofu
def test_the_configured_cache_is_shared_and_repaired(repository):
    cache = repository.terraform.folder / "plugin-cache"
    with network_mirror(repository.terraform, "null") as (_, downloads):
        with (repository.terraform.folder / "cli.tfrc").open("a") as file:
            file.write(f'plugin_cache_dir = "{cache}"\n')
        for name in "ab":
            repository.root(name, NULL)
        repository.plan("-jobs=2")
        [plugin] = cache.glob("*/*/*/*/*/terraform-provider-*")
        lock_file = (repository.top / "a/.terraform.lock.hcl").read_text()
        assert len(downloads) == 1

        repository.clean()
        repository.plan("-only a", XDG_CACHE_HOME="/dev/null")
        assert len(downloads) == 1

        os.truncate(plugin, 100_000)
        repository.root("c", NULL)
        done = repository.plan("-only c")
        assert (repository.top / "c/.terraform.lock.hcl").read_text() == lock_file
        assert f"replaced the corrupt {plugin.parent}" in done.out + done.err
        assert plugin.stat().st_size > 100_000


@pytest.mark.costly
def test_a_run_that_is_killed_while_it_fills_the_cache_leaves_no_partial_package(repository):
    cache = repository.terraform.folder / "plugin-cache"
    cache.mkdir()
    killed = """
import os, shutil
from cli.main import main
def copy_half(source, target, **_):
    target.mkdir()
    (target / "terraform-provider-null").touch()
    os.kill(os.getpid(), 9)
shutil.copytree = copy_half
main()
"""
    with network_mirror(repository.terraform, "null"):
        repository.terraform.variables["TF_PLUGIN_CACHE_DIR"] = str(cache)
        repository.root("a", NULL)
        client = repository.client()
        dying = replace(client, program=(sys.executable, "-c", killed, *client.program[1:]))
        assert "its process was killed" in dying.attempt("plan", "-recursive").out
        repository.clean()
        repository.plan()
    [plugin] = cache.glob("*/*/*/*/*/terraform-provider-*")
    assert plugin.stat().st_size > 0


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_the_review_of_an_encrypted_plan_names_only_changed_attributes(repository):
    install_providers(repository.terraform, "time")
    variables = 'variable "wait" { default = "1ms" }\n'
    arguments = "create_duration = var.wait\ntriggers = { key = 1 }"
    repository.root("a", f'{variables}resource "time_sleep" "a" {{\n{arguments}\n}}')
    repository.apply(TF_ENCRYPTION=ENCRYPTED_PLANS)
    done = repository.plan("-var=wait=2ms -out=review.json", TF_ENCRYPTION=ENCRYPTED_PLANS)
    assert "show" in done.runs["a"]
    (root,) = json.loads((repository.top / "review.json").read_text())["roots"]
    assert [change["attributes"] for change in root["changes"]] == [["create_duration"]]


@pytest.mark.costly
@pytest.mark.opentofu
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
def test_an_encrypted_plan_has_previews(repository):
    repository.root("net", 'R "a" {}\noutput "v" { value = { id = T.a.id, name = "main" } }')
    repository.root("app", 'READ(net)\nR "a" { for_each = toset([O.net.v.name]) }')
    done = repository.plan(TF_ENCRYPTION=ENCRYPTED_PLANS)
    assert "show" in done.runs["net"]
    assert done.table["app"] == ("changes", "1 to create (preview after net)")


@pytest.mark.costly
@pytest.mark.opentofu
def test_a_release_from_the_future_has_previews(repository, tmp_path):
    real = Path(repository.terraform.program[0])
    version = json.loads(repository.terraform("version", "-json"))["terraform_version"]
    unseen = "1.99.".ljust(len(version), "9") if len(version) > 5 else "2.0.0"  # the same length
    copy = tmp_path / "unseen" / real.name
    copy.parent.mkdir()
    copy.write_bytes(real.read_bytes().replace(version.encode(), unseen.encode()))
    copy.chmod(0o755)
    _binary(repository).write_text(_binary(repository).read_text().replace(str(real), str(copy)))
    repository.root("net", 'R "a" {}\noutput "v" { value = { id = T.a.id, z = toset(["a"]) } }')
    repository.root("app", 'READ(net)\nR "a" { for_each = O.net.v.z }')
    done = repository.plan()
    assert unseen in subprocess.check_output([_binary(repository), "version"], text=True)
    copy.unlink()
    assert "show" in done.runs["net"]
    assert done.table["app"] == ("changes", "1 to create (preview after net)")


@pytest.mark.parametrize(
    "repository", ["terraform"] if "terraform" in programs() else [], indirect=True
)
def test_a_plan_with_a_constant_variable_can_be_shown(repository):
    repository.write("a/one/main.tf", 'R "a" {}')
    variable = 'variable "name" {\ntype = string\nconst = true\n}'
    repository.root("a", variable + '\nmodule "m" { source = "./${var.name}" }')
    repository.plan("-var=name=one -plan-json=plans")
    (root,) = json.loads((repository.top / "plans/index.json").read_text())["roots"]
    (change,) = json.loads((repository.top / "plans" / root["file"]).read_text())[
        "resource_changes"
    ]
    assert change["address"] == "module.m.terraform_data.a"
