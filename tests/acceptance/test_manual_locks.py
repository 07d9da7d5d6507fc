"""kl apply stops at the lock of kl lock, even if Terraform takes no lock."""

import pytest

from tests.support.modules.scoped_plans import kl

pytestmark = pytest.mark.slow

REASON = "maintenance until noon"
OBJECT = """
resource "terraform_data" "web" {
  triggers_replace = VALUE
  provisioner "local-exec" { command = "touch changed" }
  provisioner "local-exec" {
    when    = destroy
    command = "touch changed"
  }
}
"""


@pytest.mark.parametrize(
    ("plan", "apply"),
    [
        pytest.param("", "-changed -auto-approve", marks=pytest.mark.variant),
        ("", "-auto-approve"),
        ("", "-destroy -auto-approve"),
        ("-target terraform_data.web -out saved", "saved"),
        ("-out saved", "saved"),
    ],
)
def test_an_apply_without_a_lock_changes_nothing(terraform, backend, plan, apply):
    terraform.apply(OBJECT.replace("VALUE", "1"))
    (terraform.folder / "changed").unlink()
    terraform.write(OBJECT.replace("VALUE", "2"))
    client = kl(terraform)
    if plan:
        client("plan", *plan.split())
    backend.server.call("lock_manually", state=backend.name, reason=REASON)

    stopped = client.attempt("apply", "-lock=false", *apply.split())
    assert stopped.exit_code == 1
    assert REASON in stopped.err
    assert not (terraform.folder / "changed").exists()

    backend.server.call("force_unlock", state=backend.name)
    client("apply", "-lock=false", *apply.split())
    assert (terraform.folder / "changed").exists()
