"""After a restore, -changed trusts nothing that was read before the backup."""

import json

import pytest
from click.testing import CliRunner

from server.commands import kld
from tests.support.clouds.disk import REQUIRED, install_disk, item
from tests.support.modules.scoped_plans import run
from tests.support.servers.service import running_server

pytestmark = pytest.mark.costly


def _kld(database, command, file):
    arguments = [command, str(file), "--database-url", database.conninfo("postgres")]
    done = CliRunner().invoke(kld, arguments, catch_exceptions=False)
    assert done.exit_code == 0, done.output


def test_an_apply_finds_the_change_that_the_backup_lacks(terraform, newest_cluster, tmp_path):
    disk = install_disk(terraform)
    configuration = REQUIRED + item("rule")
    terraform.write(configuration)
    with newest_cluster.clone() as lost, running_server(lost) as server:
        terraform.point_at(server.backend("app").address)
        terraform("init")
        terraform.apply()
        run(terraform, "refresh")
        run(terraform, "plan -changed -refresh")
        _kld(lost, "backup", tmp_path / "night.dump")
        terraform.apply(configuration.replace("size = 1", "size = 2"))

    terraform.write(configuration)
    with newest_cluster.empty_database() as restored:
        _kld(restored, "restore", tmp_path / "night.dump")
        with running_server(restored) as server:
            server.call("release_manual_locks")
            terraform.point_at(server.backend("app").address)
            # This plan does not refresh. Its receipt must not count together with the old refresh.
            run(terraform, "plan -changed")
            run(terraform, "apply -changed -auto-approve")
    assert json.loads((disk / "rule.json").read_text())["size"] == 1
