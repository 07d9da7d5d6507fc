"""kl records the versions of modules and providers, and the place of the root module."""

import pytest

from tests.support.modules.scoped_plans import commit, install_providers, run, write_version
from tests.support.modules.terraform import Terraform

pytestmark = pytest.mark.slow


@pytest.fixture
def use(terraform, tmp_path):
    """Return a function that pins module.web to v1 or v2, which differ."""
    origin = Terraform(tmp_path / "service", ("git",))
    origin.folder.mkdir(exist_ok=True)
    for tag in ("v1", "v2"):
        origin.write(f'resource "terraform_data" "task" {{ input = "{tag}" }}')
        commit(origin)
        origin("tag", tag)

    def pin(tag):
        source = f"git::file://{origin.folder}?depth=1&ref={tag}"
        write_version(terraform, f'R "a" {{}}\nmodule "web" {{ source = "{source}" }}', 1)

    return pin


def versions(backend):
    return backend.rows("select address, version from kl.module_calls where state_name = %(name)s")


@pytest.mark.costly
@pytest.mark.parametrize("scope", ["", "-changed"])
def test_only_an_empty_plan_records(terraform, backend, use, scope):
    use("v1")
    terraform.apply()
    assert versions(backend) == [(None, None)]
    run(terraform, f"plan {scope}")
    assert versions(backend) == [("module.web", "v1")]
    use("v2")
    run(terraform, f"plan {scope}")
    run(terraform, "plan -target=T.a" if scope else "plan -refresh-only")
    assert versions(backend) == [("module.web", "v1")]


@pytest.mark.costly
def test_a_scoped_apply_records_the_modules_of_its_scope(terraform, backend, use):
    use("v1")
    run(terraform, "apply -target=T.a -auto-approve")
    assert versions(backend) == [("module.web", None)]
    run(terraform, "plan -target=module.web -out=saved")
    use("v2")
    run(terraform, "apply saved")
    assert versions(backend) == [("module.web", "v1")]
    run(terraform, "apply -changed -auto-approve")
    assert versions(backend) == [("module.web", "v2")]


@pytest.mark.opentofu
def test_a_plan_file_has_its_own_modules(terraform, backend, use):
    use("v1")
    terraform("plan", "-out=saved")
    use("v2")
    run(terraform, "apply saved")
    assert versions(backend) == [("module.web", "v1")]


@pytest.mark.costly
def test_an_apply_records_providers_and_the_repository(terraform, backend):
    install_providers(terraform, "random")
    terraform.write('resource "random_pet" "a" {}')
    terraform("init")
    head = commit(terraform)
    Terraform(terraform.folder, ("git",))("remote", "add", "origin", "https://a:KEY@h/infra.git")
    run(terraform, "apply -auto-approve")
    ((provider, version),) = backend.rows(
        "select provider, version from kl.provider_versions where state_name = %(name)s"
    )
    assert f"{provider} v{version}" in terraform("version")
    assert backend.rows(
        "select repository, directory, git_commit from kl.root_modules where state_name = %(name)s"
    ) == [("h/infra", ".", head)]


def test_a_failure_to_record_does_not_fail_the_apply(terraform):
    write_version(terraform, 'R "a" {}', 1)
    fault = "import pyengine.client.git as git; git.origin_url = None"
    done = run(terraform, "apply -auto-approve", fault=fault)
    assert "cannot read the module and provider versions" in done.err
