"""A review binds a downloaded module by its configuration files and its release."""

import os
import shutil
import time

import pytest

from pyengine.client.configuration.graph.dependencies import Configuration
from pyengine.client.configuration.syntax.installed import InstalledModule, write_installed
from pyengine.client.roots.reviewing.digests import module_digests
from pyengine.client.roots.reviewing.releases import release_digests
from tests.support.teams.monorepo import git_module
from tests.support.teams.reviewed_values import APPLY, PLAN

pytestmark = pytest.mark.variant

STOP = "these modules differ from the reviewed ones: "


def release(repository, tag):
    """Publish a module whose only changing part is a provisioner of its local module."""
    provisioner = f'provisioner "local-exec" {{ command = "touch ../deployed-{tag}" }}'
    repository.write("../library/inner/main.tf", f'R "a" {{\n{provisioner}\n}}')
    return git_module(repository, 'module "inner" { source = "./inner" }')


@pytest.mark.opentofu
def test_only_the_reviewed_release_of_a_module_is_applied(repository):
    repository.root("app", release(repository, "v1"))
    repository.plan("-out ../review.json")

    release(repository, "v2")
    repository.clean()
    assert f"{STOP}module.m, module.m.module.inner;" in repository.kl(APPLY, 1).table["app"][1]

    release(repository, "v1")
    repository.clean()
    assert repository.kl(APPLY).results == {"app": "applied"}
    assert [path.name for path in repository.top.glob("deployed-*")] == ["deployed-v1"]


@pytest.mark.costly
def test_a_release_without_the_reviewed_changes_is_no_success(repository):
    repository.root("app", git_module(repository, 'R "a" {}'))
    repository.plan(PLAN)
    git_module(repository, "# withdrawn")
    repository.clean()
    assert f"{STOP}module.m;" in repository.kl(APPLY, 1).table["app"][1]


@pytest.mark.costly
@pytest.mark.parametrize("source", ["git", "archive"])
def test_a_release_that_changes_only_a_script_stops_the_apply(repository, source):
    module = 'R "a" {\nprovisioner "local-exec" { command = "sh ${path.module}/run.sh" }\n}'
    library = repository.terraform.folder / "library"

    def publish(tag):
        repository.write("../library/run.sh", f"touch ../deployed-{tag}")
        call = git_module(repository, module)
        archive = shutil.make_archive(str(library), "zip", library, ".")
        repository.clean()
        return call if source == "git" else f'module "m" {{ source = "file::{archive}" }}'

    repository.root("app", publish("v1"))
    repository.plan(PLAN)
    publish("v2")
    assert f"{STOP}module.m;" in repository.kl(APPLY, 1).table["app"][1]
    publish("v1")
    assert repository.kl(APPLY).results == {"app": "applied"}
    assert [path.name for path in repository.top.glob("deployed-*")] == ["deployed-v1"]


def test_a_release_is_its_version_or_the_files_that_init_wrote(tmp_path):
    def release_of(version=""):
        write_installed(data, [InstalledModule("m", "acme/shop/aws", str(package), version)])
        os.utime(data / "modules/modules.json", (installed_at, installed_at))
        return release_digests(Configuration(tmp_path, data, tofu=False), b"key")["module.m"]

    def save(name, text, written_at):
        (package / name).write_text(text)
        os.utime(package / name, (written_at, written_at))

    data, installed_at = tmp_path / ".terraform", time.time() - 60
    package = data / "modules/m"
    package.mkdir(parents=True)
    (tmp_path / "main.tf").write_text('module "m" { source = "acme/shop/aws" }')
    save("main.tf", "", installed_at)
    save("run.sh", "v1", installed_at)
    first = release_of()
    save("function.zip", "built by a plan", installed_at + 1)
    assert release_of() == first
    save("run.sh", "v2", installed_at)
    assert release_of() != first
    assert release_of("1.0.0") != release_of("1.0.1")


def test_a_module_counts_although_kl_cannot_read_its_call(tmp_path):
    def digests_of(text):
        (data / "modules/m/main.tf").write_text(text)
        return module_digests(Configuration(tmp_path, data, tofu=False), b"key")

    data = tmp_path / ".terraform"
    (data / "modules/m").mkdir(parents=True)
    write_installed(data, [InstalledModule("m", "acme/shop/aws", ".terraform/modules/m")])
    (tmp_path / "main.tf").write_text('module "m" { source = "acme/shop/aws" }\nfuture ? syntax')
    assert digests_of("# v1")["module.m"] != digests_of("# v2")["module.m"]
