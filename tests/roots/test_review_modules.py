"""A review binds a downloaded module by its configuration files, as it does a local one."""

import json

import pytest

from pyengine._workflows.configuration.graph import Configuration
from pyengine._workflows.configuration.installed import InstalledModule, write_installed
from pyengine._workflows.roots.reviewing.digests import module_digests
from tests.support.monorepo import git_module
from tests.support.reviewed_values import APPLY, PLAN, review, summary

STOP = "these modules differ from the reviewed ones: "


def release(repository, tag):
    """Publish a module whose only changing part is a provisioner of its local module."""
    provisioner = f'provisioner "local-exec" {{ command = "touch ../deployed-{tag}" }}'
    repository.write("../library/inner/main.tf", f'R "a" {{\n{provisioner}\n}}')
    return git_module(repository, 'module "inner" { source = "./inner" }')


@pytest.mark.opentofu
def test_only_the_reviewed_release_of_a_module_is_applied(repository):
    repository.root("app", release(repository, "v1"))
    repository.plan("-out ../review.json -summary ../plan.md")
    assert json.loads(review(repository))["version"] == 5  # which earlier releases refuse
    assert "all values are free" in summary(repository)
    assert "all values are free" in repository.kl("show ../review.json").err

    release(repository, "v2")
    repository.clean()
    assert f"{STOP}module.m.module.inner;" in repository.kl(APPLY, 1).table["app"][1]

    release(repository, "v1")
    repository.clean()
    assert repository.kl(APPLY).results == {"app": "applied"}
    assert [path.name for path in repository.top.glob("deployed-*")] == ["deployed-v1"]


@pytest.mark.slow
def test_a_release_without_the_reviewed_changes_is_no_success(repository):
    repository.root("app", git_module(repository, 'R "a" {}'))
    repository.plan(PLAN)
    git_module(repository, "# withdrawn")
    repository.clean()
    assert f"{STOP}module.m;" in repository.kl(APPLY, 1).table["app"][1]


def test_a_module_counts_although_kl_cannot_read_its_call(tmp_path):
    def digests_of(text):
        (data / "modules/m/main.tf").write_text(text)
        return module_digests(Configuration(tmp_path, data, tofu=False), None)

    data = tmp_path / ".terraform"
    (data / "modules/m").mkdir(parents=True)
    write_installed(data, [InstalledModule("m", "acme/shop/aws", ".terraform/modules/m")])
    (tmp_path / "main.tf").write_text('module "m" { source = "acme/shop/aws" }\nfuture ? syntax')
    assert digests_of("# v1")["module.m"] != digests_of("# v2")["module.m"]
