"""An apply and a review read the objects that they plan, and a skip rests on such a reading."""

import json

import pytest

from tests.support.modules.scoped_plans import install_providers

pytestmark = pytest.mark.costly

REFRESH = "Refreshing state"


def test_an_apply_skips_a_root_only_after_its_objects_were_read(repository):
    install_providers(repository.terraform, "random")
    repository.root("app", 'resource "random_pet" "a" {}')
    repository.settle()
    unrefreshed = repository.plan()
    assert unrefreshed.planned == set()
    assert "this plan has not refreshed" in unrefreshed.err
    assert "no refresh has read" in repository.listed("-changed -refresh")["app"]["reason"]
    assert f"random_pet.a: {REFRESH}" in repository.apply().out
    assert repository.apply().planned == set()

    repository.edit("app/main.tf", "{}", "{ length = 3 }")
    repository.apply()
    repository.kl("refresh -recursive")
    repository.plan()
    assert repository.apply().planned == set()


@pytest.mark.parametrize("refreshes", [True, False])
def test_the_apply_refreshes_if_its_review_did(repository, refreshes):
    repository.root("app", 'R "a" { input = 1 }')
    repository.settle()
    repository.edit("app/main.tf", "1", "2")
    review = repository.terraform.folder / "review.json"
    planned = repository.plan(f"-out={review}" if refreshes else f"-out={review} -refresh=false")
    assert (REFRESH in planned.out) == refreshes
    assert json.loads(review.read_text())["refresh"] == refreshes
    assert (REFRESH in repository.kl(f"apply -recursive {review}").out) == refreshes


def test_drift_that_only_a_preview_has_seen_is_applied(repository):
    install_providers(repository.terraform, "local")
    repository.root("net", 'output "v" { value = 1 }')
    # With a constant path, the file would be an input of the block's receipt.
    file = 'resource "local_file" "f" {\nfilename = upper("f")\ncontent = "x"\n}'
    witness = file.replace('"f"', '"g"')
    repository.root("app", f'READ(net)\nR "a" {{ input = O.net.v }}\n{file}\n{witness}')
    repository.apply()
    repository.apply()  # stores receipts that count for a plan with a refresh
    (repository.top / "app/F").unlink()
    repository.edit("net/main.tf", "1", "2")
    review = repository.terraform.folder / "review.json"
    repository.plan(f"-out={review}")
    done = repository.kl(f"apply -recursive {review} -explain")
    assert "local_file.f: the review has a change for it" in done.out
    assert (repository.top / "app/F").read_text() == "x"


def test_an_object_that_is_deleted_by_hand_and_in_the_code_leaves_the_state(repository):
    install_providers(repository.terraform, "local")
    gone = 'resource "local_file" "f" {\nfilename = upper("f")\ncontent = "x"\n}\n'
    repository.root("app", gone + gone.replace('"f"', '"g"'))
    repository.apply()
    (repository.top / "app/F").unlink()
    repository.edit("app/main.tf", gone, "")
    review = repository.terraform.folder / "review.json"
    repository.plan(f"-out={review}")
    repository.kl(f"apply -recursive {review}")
    assert repository.plain("app", "state", "list") == "local_file.g\n"
