"""A root without reviewed changes may differ from the review, if its new plan is empty."""

import pytest

from tests.support.clouds.disk import App, item
from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import Terraform, programs
from tests.support.teams.monorepo import Monorepo, git_module
from tests.support.teams.reviewed_values import APPLY, PLAN

pytestmark = pytest.mark.slow

CHECK = """
check "feed" {
  data "local_file" "feed" { filename = "main.tf" }
  assert {
    condition     = data.local_file.feed.content != ""
    error_message = "The feed is empty."
  }
}
"""
ENCRYPTION = """
terraform {
  encryption {
    key_provider "pbkdf2" "key" {
      passphrase = "a long made-up passphrase"
      iterations = 200000
    }
    method "aes_gcm" "new" { keys = key_provider.pbkdf2.key }
    method "unencrypted" "old" {}
    state {
      method = method.aes_gcm.new
      fallback { method = method.unencrypted.old }
    }
  }
}
"""


@pytest.fixture
def reviewed(repository):
    """The review has one change in app, which reads net."""
    repository.root("net", 'R "a" { input = "a1" }\noutput "id" { value = "net" }')
    repository.root("app", 'READ(net)\nR "web" { input = "web1 in ${O.net.id}" }')
    repository.apply()
    repository.edit("app/main.tf", "web1", "web2")
    repository.plan(PLAN)
    return repository


def stored(service, repository, name):
    return service.backend(f"{repository.prefix}/{name}").get()


@pytest.mark.opentofu
def test_an_applied_edit_and_a_new_root_stop_nothing(reviewed, service):
    reviewed.edit("net/main.tf", "a1", "a2")
    reviewed.root("dns", 'R "record" {}')
    reviewed.apply("-exclude app")

    done = reviewed.kl(APPLY)
    assert done.results == {"app": "applied"}
    assert "web2 in net" in stored(service, reviewed, "app").text
    assert "apply" not in done.runs["net"] + done.runs["dns"]


def test_an_idle_root_stops_if_its_plan_has_changes(reviewed, service):
    reviewed.edit("net/main.tf", "a1", "a2")
    reviewed.root("dns", 'R "record" {}')

    done = reviewed.kl(APPLY, 1)
    assert done.results == {"net": "stopped", "dns": "stopped", "app": "not run"}
    assert done.table["net"][1] == (
        "its plan has changes (1 to update), and its files differ from the reviewed ones: main.tf;"
        " review again"
    )
    assert "(1 to create), and it is not in the review" in done.table["dns"][1]
    assert '"a2"' not in stored(service, reviewed, "net").text
    assert stored(service, reviewed, "dns").status_code == 404

    reviewed.plan(PLAN)
    assert reviewed.kl(APPLY).results == dict.fromkeys(["net", "dns", "app"], "applied")


@pytest.mark.costly
def test_a_checkout_without_an_applied_root_edit_does_not_undo_it(reviewed, service):
    reviewed.edit("net/main.tf", "a1", "a2")
    reviewed.apply("-only net")
    reviewed.edit("net/main.tf", "a2", "a1")
    assert reviewed.kl(APPLY, 1).results == {"net": "stopped", "app": "not run"}
    assert '"a2"' in stored(service, reviewed, "net").text


@pytest.mark.costly
def test_an_idle_root_may_have_another_release_of_a_module(repository):
    # Another value of the variable makes the apply plan this root.
    repository.root("net", 'variable "job" { default = 1 }\n' + git_module(repository, 'R "a" {}'))
    repository.root("app", 'R "a" { input = 1 }')
    repository.apply()
    repository.edit("app/main.tf", "1", "2")
    repository.plan(PLAN)

    git_module(repository, 'R "a" {\nlifecycle { create_before_destroy = true }\n}')
    repository.clean()
    done = repository.kl(APPLY, TF_VAR_job="2")
    assert done.results == {"app": "applied"}
    assert "apply" not in done.runs["net"]


@pytest.mark.costly
def test_an_edited_idle_root_stores_no_drift(repository, service):
    app = App(repository)
    app.create(item("a"))
    app.change("a", policy="open")
    repository.kl(f"plan -recursive {PLAN}")
    before = stored(service, repository, "app").json()

    repository.write("app/notes.tf", "# another merge")
    assert "1 root: 1 unchanged" in repository.kl(APPLY).out
    assert stored(service, repository, "app").json() == before


@pytest.mark.costly
def test_a_reviewed_setting_binds_the_files_of_its_root(repository):
    repository.root("app", 'R "a" {}')
    repository.apply()
    repository.root("app", 'R "a" {\nlifecycle { create_before_destroy = true }\n}')
    repository.plan(PLAN)
    repository.write("app/notes.tf", "# another merge")
    assert "ones: notes.tf (new);" in repository.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
@pytest.mark.skipif("tofu" not in programs(), reason="tofu is not on PATH")
def test_an_encrypted_root_is_idle_only_without_a_fallback(tmp_path, backend, service):
    tofu = Terraform(tmp_path.resolve(), programs()["tofu"])
    repository = Monorepo(tofu, backend.server.url, backend.name)
    repository.root("app", 'R "a" {}')
    repository.apply()
    repository.write("app/encryption.tf", ENCRYPTION)
    repository.plan(PLAN)
    repository.write("app/notes.tf", "# another merge")
    assert repository.kl(APPLY, 1).results == {"app": "stopped"}

    repository.plan(f"{PLAN} -detailed-exitcode", 2)
    repository.kl(APPLY)
    encrypted = stored(service, repository, "app").json()
    assert "encrypted_data" in encrypted

    repository.edit("app/encryption.tf", "fallback { method = method.unencrypted.old }", "")
    repository.plan(f"{PLAN} -detailed-exitcode")
    repository.write("app/notes.tf", "# a third merge")
    repository.kl(APPLY)
    assert stored(service, repository, "app").json() == encrypted


@pytest.mark.costly
def test_the_read_of_a_check_block_is_no_change(repository):
    install_providers(repository.terraform, "local")
    repository.root("net", 'R "a" {}' + CHECK)
    repository.apply()
    repository.plan(PLAN)
    repository.plan("-verify -detailed-exitcode")

    repository.write("net/notes.tf", "# another merge")
    done = repository.kl(APPLY)
    assert "1 root: 1 unchanged" in done.out
    assert "apply" not in done.runs["net"]
