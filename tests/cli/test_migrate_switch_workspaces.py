"""kl migrate switch turns Terraform workspaces into [[root]] tables and a variable."""

from pathlib import Path

import pytest

from tests.support.modules.switching import Repository, backend, read, reader, tables, tree, write
from tests.support.states.documents import state

pytestmark = pytest.mark.variant

USE = 'locals { a = "db-${terraform.workspace}" } # terraform.workspace\n'


@pytest.fixture
def repository(kl, service):
    made = Repository(kl, service)
    for name in ("app", "net"):
        made.imported(f"{name}@prod", f"env:/prod/{name}.tfstate")
    write({f"{name}/b.tf": backend(f"{name}.tfstate") for name in ("app", "net")})
    return made


def test_uses_become_a_variable_without_a_default(repository):
    write({"app/m.tf": USE, "app/m.tf.json": '{"locals": {"b": "${terraform.workspace}"}}'})
    write({"app/r.tf": reader('"net.tfstate"', "  workspace = terraform.workspace\n")})
    assert repository.switch() == {}
    assert read("app/m.tf") == USE.replace("${terraform.", "${var.")
    assert read("app/m.tf.json") == '{"locals": {"b": "${var.workspace}"}}'
    assert '}[coalesce(var.workspace, "default")]' in read("app/r.tf")
    assert read("app/workspace.tf").startswith('variable "workspace" {')
    assert "default" not in read("app/workspace.tf")
    assert tables()["app:prod"]["variables"] == {"workspace": "prod"}
    assert "variables" not in tables()["net:prod"]


def test_a_variable_of_that_name_keeps_its_meaning(repository):
    write({"app/m.tf": USE + 'variable "workspace" { default = "analytics" }'})
    assert repository.switch() == {}
    assert "${var.terraform_workspace}" in read("app/m.tf")
    assert tables()["app:prod"]["variables"] == {"terraform_workspace": "prod"}


def test_the_default_workspace_alone_is_not_tied(repository):
    repository.imported("db")
    write({"db/b.tf": backend("db.tfstate"), "db/m.tf": USE})
    assert repository.switch() == {}
    assert tables()["db:default"]["variables"] == {"workspace": "default"}


def test_a_destroy_time_provisioner_cannot_use_a_variable(repository):
    provisioner = 'provisioner "local-exec" {\nwhen = destroy\ncommand = terraform.workspace\n}'
    write({"app/m.tf": f'resource "terraform_data" "a" {{\n{provisioner}\n}}'})
    assert "m.tf:4 uses terraform.workspace" in repository.switch()["app"]


def test_a_linked_file_changes_for_all_or_for_none(repository):
    write({"app/m.tf": USE})
    Path("net/m.tf").symlink_to("../app/m.tf")
    before = tree()
    assert "shares app/m.tf with net" in repository.switch("app")["app"]
    assert tree() == before
    assert repository.switch() == {}
    assert Path("net/m.tf").is_symlink()
    assert read("net/workspace.tf") == read("app/workspace.tf")


def test_an_empty_workspace_gets_no_active_table(repository):
    repository.imported("app@review", "env:/review/app.tfstate", state())
    done = repository.run("switch", ".", "-json")
    assert done.json["empty_states"] == [f"{repository.prefix}/app@review"]
    assert list(tables()) == ["app:prod", "net:prod"]
    assert '# name = "review"' in read(".kl.toml")


def test_scripts_that_select_a_workspace_are_listed(repository):
    write({".github/workflows/a.yml": "env: {TF_WORKSPACE: prod}", "b.sh": "terraform plan"})
    write({"Makefile": "\tterraform workspace select prod", "README.md": "workspace select"})
    done = repository.run("switch", ".", "-json")
    assert done.json["scripts"] == ["Makefile", ".github/workflows/a.yml"]


def test_the_variable_joins_a_file_that_has_a_reader(repository):
    write({"app/m.tf": USE, "app/workspace.tf": reader('"env:/prod/net.tfstate"')})
    assert repository.switch() == {}
    assert f'"{repository.url}/net@prod"' in read("app/workspace.tf")
    assert 'variable "workspace"' in read("app/workspace.tf")


@pytest.mark.parametrize(
    "files",
    [
        {"app/m.tf": 'variable "workspace" { default = "analytics" }'},
        {"app/m.tf": 'variable "workspace" {}', "app/terraform.tfvars": 'workspace = "analytics"'},
        {"app/m.tf": 'locals { a = "$$${terraform.workspace}" }'},
    ],
)
def test_names_that_do_not_mean_the_workspace(repository, files):
    write(files)
    assert repository.switch() == {}
    assert read("app/m.tf") == files["app/m.tf"]
    assert "variables" not in tables()["app:prod"]


def test_tests_and_atlantis_projects_are_listed(repository):
    write({"app/m.tf": USE, "app/tests/a.tftest.hcl": "", "net/a.tftest.hcl": ""})
    write({"atlantis.yaml": "projects:\n- dir: app\n  workspace: prod\n"})
    done = repository.run("switch", ".", "-json")
    assert done.json["scripts"] == ["atlantis.yaml", "app/tests/a.tftest.hcl"]


def test_the_tables_of_a_mirror_must_go_first(repository):
    write({".kl.toml": '[[root]]\ndirectory = "app"\nname = "prod"\n'})
    assert "has tables for it without addresses" in repository.switch(".", "-dry-run")["app"]

    Path(".kl.toml").unlink()
    assert repository.switch() == {}
    assert "address" in tables()["app:prod"]
