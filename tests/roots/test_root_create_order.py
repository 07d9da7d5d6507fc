"""A merge that only adds `create_before_destroy` orders the deletion in the next one."""

import pytest

from tests.support.modules.constructs_opentofu import ENCRYPTION
from tests.support.modules.terraform import programs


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
