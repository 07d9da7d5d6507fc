"""kl apply -recursive stops at the lock of kl lock, even if Terraform takes no lock."""

import pytest

pytestmark = pytest.mark.slow

REASON = "maintenance until noon"


def test_an_apply_without_a_lock_stops(repository, backend):
    repository.root("app", 'R "web" { input = 1 }')
    repository.apply()
    repository.edit("app/main.tf", "1", "2")
    backend.server.call("lock_manually", state=f"{repository.prefix}/app", reason=REASON)

    stopped = repository.apply("-lock=false", code=1)
    assert REASON in stopped.table["app"][1]
    assert not list(repository.top.rglob("errored.tfstate"))
