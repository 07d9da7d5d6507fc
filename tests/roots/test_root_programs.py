"""kl does not convert a state from OpenTofu to Terraform, or the reverse, unless it is asked to."""

import shutil

import pytest

from tests.support.modules.scoped_plans import install_providers

APPLY = ("apply", "-recursive", "-auto-approve")


@pytest.fixture
def fresh_checkout(repository):
    """Return a function that applies a root with one binary, and removes every trace of it."""
    if not (shutil.which("tofu") and shutil.which("terraform")):
        pytest.skip("tofu is not on PATH")
    install_providers(repository.terraform, "random")
    repository.root("app", 'resource "random_pet" "a" { length = 1 }')

    def prepare(binary):
        repository.client(KL_IAC_BIN=binary)(*APPLY)
        repository.clean()
        (repository.top / "app" / ".terraform.lock.hcl").unlink()
        repository.edit("app/main.tf", "1", "2")

    return prepare


@pytest.mark.costly
def test_a_state_of_opentofu_selects_opentofu(repository, fresh_checkout):
    fresh_checkout("tofu")
    done = repository.client(KL_IAC_BIN="").attempt(*APPLY)
    assert done.exit_code == 0, done
    assert "running tofu init" in done.out + done.err


def test_a_directory_of_opentofu_stops_at_a_state_of_terraform(repository, fresh_checkout):
    fresh_checkout("terraform")
    repository.write("app/more.tofu", "")
    done = repository.client(KL_IAC_BIN="").attempt(*APPLY)
    assert done.exit_code == 1
    assert "Terraform has written the state" in done.out + done.err
    repository.client(KL_IAC_BIN="tofu")(*APPLY)


@pytest.mark.costly
def test_one_apply_without_a_change_converts_a_state(repository, fresh_checkout):
    fresh_checkout("terraform")
    repository.edit("app/main.tf", "2", "1")
    repository.client(KL_IAC_BIN="tofu")(*APPLY, "-changed")
    done = repository.client(KL_IAC_BIN="").attempt(*APPLY)
    assert done.exit_code == 0, done
