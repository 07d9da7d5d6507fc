"""Scoped applies work with the server of an earlier release, and with its kl."""

from contextlib import ExitStack
from dataclasses import replace

import pytest

from tests.support.branches import shell
from tests.support.releases import LATEST, Checkout
from tests.support.scoped_plans import is_native, kl, write_version
from tests.support.terraform import Folders, programs

pytestmark = pytest.mark.slow

LOOPS = """
locals { levels = { for number in range({{22=>21}}) : "k${number}" => "pull" } }
R "repo" { for_each = local.levels }
R "grant" {
  for_each = merge(local.levels, var.edits)
  input    = [T.repo[each.key].id, each.value]
}
variable "edits" {
  type    = map(string)
  default = {}
}
-- .gitignore --
.terraform*
"""


@pytest.mark.parametrize("older", ["server", "client"])
@pytest.mark.parametrize("commit", [pytest.param("b86680a", marks=pytest.mark.costly), LATEST])
def test_a_scoped_apply_across_releases(
    newest_cluster, old_database, service, tmp_path_factory, commit, older
):
    release = Checkout(commit, tmp_path_factory.mktemp(commit))
    terraform = Folders(tmp_path_factory.mktemp("root"), next(iter(programs().values())))()
    with ExitStack() as stack:
        if older == "server":
            database = stack.enter_context(
                newest_cluster.clone(old_database(newest_cluster, commit))
            )
            terraform.point_at(f"{stack.enter_context(release.serving(database))}/v1/states/loops")
            client = kl(terraform)
        else:
            terraform.point_at(service.backend().address)
            client = replace(kl(terraform), program=release.kl)
        write_version(terraform, LOOPS, 1)
        terraform("init")
        terraform.apply()
        shell(terraform.folder, "git init -qb main; commit base")
        client("plan", "-changed", "-refresh")

        edited = client.attempt("apply", "-changed", "-auto-approve", '-var=edits={k3="push"}')
        assert is_native(edited.err)
        assert "0 added, 1 changed, 0 destroyed" in edited.out

        write_version(terraform, LOOPS, 2)
        assert is_native(client.attempt("plan", "-changed", "-out=saved").err)
        assert "0 added, 1 changed, 2 destroyed" in client("apply", "saved")
        terraform("plan", "-detailed-exitcode")
