"""A merge that only adds `create_before_destroy` or `depends_on` orders a later deletion."""

import json

import pytest

from tests.support.constructs_opentofu import ENCRYPTION
from tests.support.terraform import programs


def _merge(repository, text):
    repository.write("app/main.tf", text)
    repository.plan("-detailed-exitcode -out review.json", 2)
    log = repository.kl("apply -recursive review.json").out
    repository.plan("-detailed-exitcode -out review.json")
    return log


@pytest.mark.costly
@pytest.mark.parametrize("repository", ["tofu"] if "tofu" in programs() else [], indirect=True)
@pytest.mark.parametrize("is_encrypted", [False, True])
def test_the_user_is_updated_before_the_deletion(repository, is_encrypted):
    server = 'R "server" { input = T.group.id }\n'
    repository.root("app", server + 'R "group" {}')
    if is_encrypted:
        repository.write("app/keys.tf", f"terraform {{\nencryption {{{ENCRYPTION % 'plan'}}}\n}}")
    repository.settle()
    _merge(repository, server + 'R "group" {\nlifecycle { create_before_destroy = true }\n}')
    log = _merge(repository, 'R "server" { input = "none" }')
    assert log.index("server: Modifying") < log.index("group: Destroying")


@pytest.mark.slow
@pytest.mark.parametrize("other_change", ["", 'R "new" {}'])
def test_an_edited_dependency_is_stored(repository, other_change):
    repository.root("app", "\n".join(f'R "group{number}" {{}}' for number in range(9)))
    repository.write("app/server.tf", 'R "server" { depends_on = [T.group0] }')
    repository.settle()
    repository.write("app/server.tf", 'R "server" { depends_on = [T.group1] }\n' + other_change)
    planned = repository.plan("-detailed-exitcode -out ../review.json", 2)
    assert "stores the new dependencies of terraform_data.server" in planned.out
    assert "(scoped plan)" in repository.kl("apply -recursive ../review.json").out

    stored = json.loads(repository.kl_in("app", "state pull").out)["resources"]
    (server,) = (resource for resource in stored if resource["name"] == "server")
    assert server["instances"][0]["dependencies"] == ["terraform_data.group1"]
    repository.plan()
    assert repository.plan().planned == set()
