"""An unmodified terraform from its first apply to destroy, and what SQL says about it."""

import json

import pytest

from tests.support.modules.terraform import Folders, Terraform
from tests.support.network.proxy import losing_answers
from tests.support.servers.service import Backend
from tests.support.states.equality import objects

pytestmark = pytest.mark.opentofu

ONE = """
variable "word" { default = "first" }
resource "terraform_data" "one" { input = var.word }
output "word" { value = terraform_data.one.output }
"""
VERSIONS = (
    "select v.serial::int, v.operation from kl.state_versions as v where v.state_name = %(name)s"
    " order by v.version_no"
)


def test_apply_change_and_destroy(backend: Backend, terraform: Terraform) -> None:
    terraform.apply(ONE)
    assert "No changes" in terraform.apply()
    terraform.apply(None, "-var", "word=second")
    assert terraform("output", "-raw", "word") == "second"
    terraform("destroy", "-auto-approve")
    assert backend.rows(VERSIONS) == [(serial, "OperationTypeApply") for serial in (1, 2, 3)]
    assert backend.rows(
        "select h.create_version_no, h.delete_version_no, h.attributes #>> '{input,value}'"
        " from kl.resource_history as h where h.state_name = %(name)s order by 1"
    ) == [(1, 2, "first"), (2, 3, "second")]
    assert [kind for kind, _ in backend.events()] == ["lock", "unlock"] * 4


@pytest.mark.variant
def test_without_a_lock_terraform_still_writes(backend: Backend, terraform: Terraform) -> None:
    terraform.apply(ONE, "-lock=false")
    terraform.apply(None, "-lock=false", "-var", "word=second")
    assert backend.rows(VERSIONS) == [(1, None), (2, None)]


@pytest.mark.variant
def test_unlock_by_post_for_proxies_that_refuse_the_method(
    backend: Backend, terraform: Terraform
) -> None:
    terraform.variables["TF_HTTP_UNLOCK_METHOD"] = "POST"
    terraform.variables["TF_HTTP_UNLOCK_ADDRESS"] = backend.address.replace(
        "/states/", "/state-unlock/"
    )
    terraform.apply(ONE)
    assert [kind for kind, _ in backend.events()] == ["lock", "unlock"]


@pytest.mark.parametrize("exists", [False, True], ids=["new", "existing"])
def test_a_local_state_moves_in(backend: Backend, folder: Folders, *, exists: bool) -> None:
    if exists:
        folder(backend).apply('resource "terraform_data" "other" {}')
    terraform = folder()
    terraform.apply(ONE)
    local = (terraform.folder / "terraform.tfstate").read_bytes()
    terraform.point_at(backend.address)
    terraform("init", "-migrate-state", "-force-copy")
    assert objects(backend.get().content) == objects(local)
    assert "No changes" in terraform("plan")
    assert [kind for kind, _ in backend.events()].count("forced_write") == exists


@pytest.mark.variant
def test_an_old_checkout_cannot_migrate_again(backend: Backend, folder: Folders) -> None:
    ann, bob = folder(), folder()
    ann.apply(ONE)
    bob.write(ONE)
    bob.write((ann.folder / "terraform.tfstate").read_text(), "terraform.tfstate")
    ann.point_at(backend.address)
    ann("init", "-migrate-state", "-force-copy")
    ann.apply(f'{ONE}resource "terraform_data" "mail" {{}}')

    bob.point_at(backend.address)
    refused = bob.attempt("init", "-migrate-state", "-force-copy")
    assert refused.exit_code == 1
    assert "HTTP error: 409" in " ".join(refused.err.split())  # the manual quotes this
    assert "terraform_data.mail" in ann("state", "list")


@pytest.mark.variant
def test_history_survives_a_forced_push(backend: Backend, terraform: Terraform) -> None:
    terraform.apply(ONE)
    edited = json.loads(terraform("state", "pull")) | {"serial": 0, "resources": []}
    terraform.write(json.dumps(edited), "edited.json")
    assert "serial" in terraform.attempt("state", "push", "edited.json").err
    terraform("state", "push", "-force", "edited.json")
    assert backend.rows(VERSIONS) == [(1, "OperationTypeApply"), (1, "state-push")]
    terraform.write(backend.get("v1").text, "first.json")
    terraform("state", "push", "-force", "first.json")
    assert "No changes" in terraform("plan")


def test_lost_answers_are_asked_for_again(backend: Backend, terraform: Terraform) -> None:
    with losing_answers(backend.server.url) as proxy:
        terraform.use(proxy.url + backend.path)
        proxy.lose += ["LOCK", "GET", "POST", "UNLOCK"]
        terraform.apply(ONE)
        assert proxy.lose == []
    assert backend.rows(VERSIONS) == [(1, "OperationTypeApply")]
    assert [kind for kind, _ in backend.events()] == ["lock", "unlock"]


@pytest.mark.slow
def test_terraform_uses_a_state_that_a_move_created(
    backend: Backend, terraform: Terraform, folder: Folders
) -> None:
    text = 'resource "terraform_data" "a" {}\n'
    terraform.apply(text)
    target = backend.server.backend()
    backend.server.call(
        "move_resources",
        state=backend.name,
        moves=[{"address": "terraform_data.a", "to": "terraform_data.a"}],
        to_state=target.name,
        create=True,
        apply=True,
    )
    assert "1 added, 0 changed, 0 destroyed" in folder(target).apply(
        text + 'resource "terraform_data" "b" {}'
    )
    assert target.versions() == 2


@pytest.mark.variant
def test_names_with_escapes_and_the_long_form_of_a_name(backend: Backend, folder: Folders) -> None:
    address = f"{backend.server.url}/v1/states/team%2Fweiß%20%25%3F%23/{backend.name}"
    terraform = folder()
    terraform.use(address)
    terraform.apply(ONE)
    name = f"team/weiß %?#/{backend.name}"
    [(long_name,)] = backend.server.as_kl_server(
        "select s.state from kl.states as s where s.state_name = %(name)s", name=name
    )
    other = folder(backend.server.backend(long_name))
    other.write(ONE)
    assert "No changes" in other("plan")
