"""kl migrate switch never picks the wrong state, and never overlooks a stale reader."""

import os
import time
from pathlib import Path

import pytest

from tests.support.modules.switching import Repository, backend, read, reader, tree, write
from tests.support.states.documents import encoded, state

pytestmark = pytest.mark.variant

PARTIAL = 'terraform {\n  backend "s3" {}\n}\n'
CALL = 'module "m" {\n  source = "../m"\n  key = "net.tfstate"\n}\n'


@pytest.fixture
def repository(kl, service, monkeypatch):
    monkeypatch.setenv("KL_IAC_BIN", "terraform")
    made = Repository(kl, service)
    made.imported("net")
    return made


def test_an_option_that_contradicts_the_block(repository):
    write({"net/b.tf": backend("net.tfstate"), "net/prod.hcl": 'bucket = "prod"'})
    before = tree()
    assert "set bucket differently" in repository.switch("net", "-backend-config=prod.hcl")["net"]
    assert tree() == before


def test_one_key_option_does_not_give_two_roots_one_state(repository):
    key = f"{repository.prefix}.tfstate"
    repository.imported("one", key)
    write({"net/b.tf": PARTIAL, "app/b.tf": PARTIAL})
    options = "-backend-config=bucket=sw", f"-backend-config=key={key}"
    assert repository.switch(".", *options).keys() == {"net", "app"}
    assert read("net/b.tf") == PARTIAL
    assert repository.switch("net", *options) == {}
    assert key in repository.switch(".", *options)["app"]
    assert read("app/b.tf") == PARTIAL


def test_a_template_cannot_reach_a_state_of_another_bucket(repository):
    repository.imported("dev/net")
    repository.bucket = "sw-other"
    repository.imported("prod/net")
    old = 'variable "env" { default = "dev" }\n' + reader('"${var.env}/net.tfstate"')
    write({"net/b.tf": backend("dev/net.tfstate"), "app/r.tf": old})
    assert repository.switch() == {}
    assert f'{{ "dev" = "{repository.url}/dev/net" }}[var.env]' in read("app/r.tf")


def test_a_module_keeps_following_its_arguments(repository):
    """It may have callers in other repositories."""
    module = 'variable "key" {}\n' + reader("var.key")
    write({"net/b.tf": backend("net.tfstate"), "app/m.tf": CALL, "m/r.tf": module})
    assert repository.switch() == {}
    assert f'"net.tfstate" = "{repository.url}/net" }}[var.key]' in read("m/r.tf")


def test_opentofu_files_are_rewritten(repository, monkeypatch):
    monkeypatch.setenv("KL_IAC_BIN", "tofu")
    write({"net/b.tofu": backend("net.tfstate"), "app/r.tofu": reader('"net.tfstate"')})
    assert repository.switch() == {}
    assert all(f'"{repository.url}/net"' in read(name) for name in ("net/b.tofu", "app/r.tofu"))


@pytest.mark.parametrize(
    ("files", "left"),
    [
        ({"app/m.tf": CALL, "m/r.tofu": reader('"net.tfstate"')}, "m/r.tofu"),
        ({"app/r.tf": "", "app/r.tofu": reader('"net.tfstate"')}, "app/r.tofu"),
        ({"app/r.tf": 'check "c" {\n' + reader('"net.tfstate"') + "}\n"}, "app/r.tf"),
    ],
)
def test_readers_that_are_not_evaluated_are_listed(repository, files, left):
    write({"net/b.tf": backend("net.tfstate")} | files)
    assert list(repository.switch(exit_code=1)) == [left]
    write({left: read(left).replace('"s3"', '"http"')})
    assert repository.switch() == {}


def test_workspace_use_in_an_opentofu_module(repository):
    write({"net/b.tf": backend("net.tfstate") + CALL})
    write({"m/m.tofu": "locals { a = tofu.workspace }"})
    assert repository.switch(".", "-dry-run") == {}  # in the default workspace, the value stays
    repository.imported("net@prod", "env:/prod/net.tfstate")
    assert "m.tofu:1 uses terraform.workspace" in repository.switch()["net"]


def test_a_new_backend_file_is_not_hidden(repository):
    write({"backend.tofu": "", "terraform.tfstate": encoded(state(1))})
    repository.run("from", ".")
    assert "backend.tofu" in repository.switch()["."]
    assert Path("terraform.tfstate").exists()


def test_a_backup_is_ignored_and_never_replaced(repository, monkeypatch):
    now = int(time.time())
    write({"m.tf": "", "terraform.tfstate": encoded(state(1))})
    write({f"terraform.tfstate.{now}.tfstate.backup": "older"})
    repository.run("from", ".")
    monkeypatch.setattr(time, "time", lambda: now)
    repository.switch()
    for rule in ("*.tfstate.backup", "*.tfstate.*", "terraform.tfstate*"):  # usual in .gitignore
        assert {path.read_bytes() for path in Path().glob(rule)} == {b"older", encoded(state(1))}
    assert "no state files match" in repository.run("from", ".").err


def test_a_switched_state_outside_the_selection(repository):
    write({"net/b.tf": backend("net.tfstate")})
    repository.switch()
    write({"app/r.tf": reader('"net.tfstate"')})
    repository.prefix += "-other"
    repository.imported("app")
    assert list(repository.switch(exit_code=1)) == ["app/r.tf"]


def test_a_directory_that_cannot_be_listed(repository, monkeypatch):
    write({"net/b.tf": backend("net.tfstate"), "app/r.tf": reader('"net.tfstate"')})
    scandir = os.scandir

    def refuse(path):  # file modes do not stop root
        if str(path).endswith("/app"):
            raise PermissionError(13, "Permission denied", path)
        return scandir(path)

    monkeypatch.setattr(os, "scandir", refuse)
    assert "cannot be listed" in repository.switch(exit_code=1)["app"]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ('{"data": {"terraform_remote_state": 1}}', "syntax error"),
        ('{"terraform": {"backend": 1}}', "its backend is invalid"),
    ],
)
def test_json_that_is_no_configuration(repository, text, reason):
    write({"app/m.tf.json": text})
    assert reason in repository.switch()["app"]
