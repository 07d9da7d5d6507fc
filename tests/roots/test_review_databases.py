"""One review covers the root modules of several databases."""

import pytest

from tests.support.servers.placing import move_environment
from tests.support.servers.service import running_server
from tests.support.teams.monorepo import Monorepo
from tests.support.teams.reviewed_values import APPLY, leaked

pytestmark = pytest.mark.slow

BASE = """variable "pin" { sensitive = true }
output "pin" {
  value     = var.pin
  sensitive = true
}"""
APP = """data "terraform_remote_state" "base" {
  backend = "http"
  config  = { address = "ADDRESS" }
}
R "a" { input = "pin=${O.base.pin}" }"""


@pytest.mark.costly
def test_a_secret_from_another_database_is_bound_and_hidden(repository, newest_cluster):
    with (
        newest_cluster.clone() as database,
        newest_cluster.empty_database() as away,
        running_server(database) as server,
    ):
        prefix = server.call("create_environment", workspace="default", name="far")
        assert "no corruption" in move_environment(database, "default/far", away)
        base = server.backend(f"{prefix}/base").address
        repository = Monorepo(repository.terraform, server.url, "near")
        repository.root("base", BASE, base)
        repository.root("app", APP.replace("ADDRESS", base))
        repository.apply(TF_VAR_pin="apple")

        repository.plan("-values -out ../review.json -summary ../plan.md", TF_VAR_pin="kiwi")
        assert leaked(repository, "kiwi") + leaked(repository, "apple") == []
        done = repository.kl(APPLY, 1, TF_VAR_pin="lemon")
        assert done.results == {"base": "stopped", "app": "not run"}
        done = repository.kl(APPLY, TF_VAR_pin="kiwi")
        assert done.results == {"base": "applied", "app": "applied"}
