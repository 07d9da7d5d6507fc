"""Python and Terraform have different architectures, as they can on a Mac with Apple silicon."""

import json
from dataclasses import replace

import pytest

from tests.support.clouds.relay import relaying, was_relayed
from tests.support.modules.scoped_plans import install_providers
from tests.support.processes.startup import OTHER_ARCHITECTURE, at_startup


@pytest.mark.costly
def test_the_plugins_of_terraform_are_shared_refreshed_with_and_relayed(repository, tmp_path):
    install_providers(repository.terraform, "local")
    variables = at_startup(tmp_path / "site", OTHER_ARCHITECTURE)
    cache = tmp_path / "plugins"
    repository.root("a", 'resource "local_file" "f" {\nfilename = "f"\ncontent = ""\n}')
    repository.apply(**variables, TF_PLUGIN_CACHE_DIR=str(cache))
    assert list(cache.glob("*/hashicorp/local/*/*"))

    (row,) = json.loads(repository.kl("refresh -recursive -json", **variables).out)
    assert row["checked"] == 1

    root = replace(repository.terraform, folder=repository.top / "a")
    assert was_relayed(relaying(root, **variables).attempt("plan"))
