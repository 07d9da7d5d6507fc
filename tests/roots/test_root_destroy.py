"""`-recursive -destroy` removes the selected root modules, readers first."""

import json
import shutil

import pytest

from tests.support.modules.scoped_plans import install_providers
from tests.support.states.documents import instance, resource, state

pytestmark = pytest.mark.slow

DESTROY = "apply -recursive -destroy -auto-approve"


def root(repository, name, reads="", value="null"):
    """Write a root that logs its destruction, which fails while a file NAME.stuck exists."""
    command = f"test ! -e ../{name}.stuck && echo {name} >>../order"
    provisioner = f'provisioner "local-exec" {{\nwhen = destroy\ncommand = "{command}"\n}}'
    block = f'R "a" {{\ninput = {value}\n{provisioner}\n}}'
    repository.root(name, f'{reads}\n{block}\noutput "id" {{ value = T.a.id }}')


def destroyed(repository):
    log = repository.top / "order"
    return log.read_text().split() if log.exists() else []


@pytest.fixture
def applied(repository):
    root(repository, "net")
    root(repository, "web", "READ(net)", "O.net.id")
    repository.kl("apply -recursive -auto-approve")
    return repository


@pytest.mark.variant
@pytest.mark.opentofu
def test_a_review_file_destroys_the_readers_first(applied):
    done = applied.kl("plan -recursive -destroy -out review.json")
    assert done.results == {"web": "changes", "net": "changes"}
    assert "warning" not in done.err
    assert json.loads((applied.top / "review.json").read_text())["destroy"] is True
    assert "destroys everything" in applied.kl("show review.json").err
    assert "warning" not in applied.kl("apply -recursive review.json").err
    assert destroyed(applied) == ["web", "net"]
    assert "web, net were already applied" in applied.kl("apply -recursive review.json").err


@pytest.mark.costly
def test_a_root_is_kept_until_its_unselected_reader_is_destroyed(applied):
    reason = "it is read by web, which this run does not select"
    planned = applied.kl("plan -recursive -destroy -only net -out review.json")
    assert f"warning: the apply will stop, because {reason}" in planned.err
    assert reason in applied.kl("apply -recursive review.json", 1).table["net"][1]
    assert destroyed(applied) == []
    applied.kl(f"{DESTROY} -only web")
    assert applied.kl("apply -recursive review.json").results == {"net": "applied"}


def test_a_reader_in_another_repository_needs_the_override(applied):
    shutil.rmtree(applied.top / "web")
    assert f"read by the state {applied.prefix}/web" in applied.kl(DESTROY, 1).table["net"][1]
    assert applied.kl(f"{DESTROY} -ignore-other-states").results == {"net": "applied"}


@pytest.mark.costly
def test_a_failed_reader_keeps_a_root_that_only_its_state_still_reads(applied):
    root(applied, "web")
    assert applied.listed("-destroy")["net"]["after"] == ["web"]
    (applied.top / "web.stuck").touch()
    done = applied.kl(DESTROY, 1)
    assert done.table["net"] == ("not run", "web failed")
    assert "local-exec provisioner error" in done.out
    assert "must first stop using" not in done.err


@pytest.mark.costly
def test_roots_that_read_each_other_are_kept(applied):
    root(applied, "net", "READ(web)")
    done = applied.kl(DESTROY, 1)
    assert "which cannot be destroyed first" in done.out
    assert destroyed(applied) == []


def test_contradicting_options_are_refused(repository):
    root(repository, "net")
    repository.plan("-out review.json")
    assert "without -destroy" in repository.kl("apply -recursive -destroy review.json", 2).err
    assert "leave out -changed" in repository.plan("-destroy", 2).err
    assert "TF_CLI_ARGS" in repository.kl("plan -recursive", 2, TF_CLI_ARGS="-destroy").err
    assert "no state exists" in repository.kl(DESTROY).err


@pytest.mark.costly
def test_a_root_that_looks_up_objects_needs_and_is_protected_by_after(repository):
    install_providers(repository.terraform, "local")
    repository.root("base", 'resource "local_file" "f" {\nfilename = "../f"\ncontent = "x"\n}')
    repository.kl("apply -recursive -auto-approve")
    lookup = 'data "local_file" "f" { filename = "../f" }'
    root(repository, "web", lookup, "data.local_file.f.content")
    repository.kl("apply -recursive -auto-approve")
    assert "web looks up objects of base" in repository.kl("plan -recursive -destroy").err
    repository.write(".kl.toml", '[[root]]\ndirectory = "web"\nafter = ["base"]')
    assert "warning" not in repository.kl("plan -recursive -destroy").err
    assert 'in the "after" of web' in repository.kl(f"{DESTROY} -only base", 1).table["base"][1]


def test_an_unsaved_first_apply_is_not_taken_for_an_empty_root(repository):
    root(repository, "net")
    repository.write("net/errored.tfstate", "{}")
    repository.write("old/main.tf", 'terraform {\nbackend "local" {}\n}')
    done = repository.kl(f"{DESTROY} -only net", 1)
    assert "recover" in done.table["net"][1]
    assert "may have changed" not in done.out
    assert "kl has not checked whether old" in done.err


@pytest.mark.costly
def test_a_pending_move_does_not_hide_that_another_state_manages_an_object(repository, service):
    repository.root("net", 'R "a" {}')
    repository.kl("apply -recursive -auto-approve")
    document = service.backend(f"{repository.prefix}/net").get().json()
    service.backend(f"{repository.prefix}/other").post(document).raise_for_status()
    repository.root("net", 'R "a" { count = 1 }')
    assert "also manages" in repository.kl(DESTROY, 1).table["net"][1]


def test_a_stored_lookup_of_another_state_needs_the_override(repository, service):
    root(repository, "net")
    repository.kl("apply -recursive -auto-approve")
    found = instance({"id": repository.plain("net", "output", "-raw", "id")})
    service.backend(f"{repository.prefix}/app").post(state(1, resource("a", found, mode="data")))
    assert "the apply will stop" in repository.kl("plan -recursive -destroy").err
    assert "are looked up by the state" in repository.kl(DESTROY, 1).table["net"][1]
    assert repository.kl(f"{DESTROY} -ignore-other-states").results == {"net": "applied"}
