"""After kl's `init`, plain Terraform works in a root, and the plugin cache repairs itself."""

import os
import shutil
from pathlib import Path

import pytest

from tests.support.modules.scoped_plans import install_providers, mirror_of
from tests.support.network.network_mirror import network_mirror

pytestmark = pytest.mark.slow

LOCK_FILE = ".terraform.lock.hcl"
NULL = 'resource "null_resource" "a" {}'


@pytest.fixture
def cache(repository):
    """kl's own plugin cache."""
    directory = repository.terraform.folder / "cache"
    repository.terraform.variables["XDG_CACHE_HOME"] = str(directory)
    return directory / "kilolock/plugins"


@pytest.fixture
def downloads(repository, cache):  # noqa: ARG001 - it sets the cache
    """The downloads of the root a, whose provider comes as an archive."""
    repository.root("a", NULL)
    with network_mirror(repository.terraform, "null") as (_, names):
        yield names


def package_in(directory):
    [package] = directory.glob("[!.]*/*/null/*/*_*[!k]")  # OpenTofu adds a .lock file
    return package


def installed(repository, root="a"):
    return package_in(repository.top / root / ".terraform/providers")


def plugin_of(package):
    [plugin] = package.glob("terraform-provider-*")
    return plugin


def plan(repository, flags="", code=0, **variables):
    return repository.kl(f"plan -recursive {flags}", code, **variables)


@pytest.mark.quick
@pytest.mark.opentofu
def test_plain_init_installs_over_a_copy_and_leaves_the_cache_alone(repository, cache, downloads):
    plan(repository)
    repository.clean()
    plan(repository)  # with the lock file, init skips the provider
    assert len(downloads) == 1
    assert not installed(repository).is_symlink()
    assert plugin_of(installed(repository)).stat().st_nlink == 1

    before = plugin_of(package_in(cache)).stat().st_mtime_ns
    (repository.top / "a" / LOCK_FILE).unlink()
    repository.plain("a", "init")
    assert len(downloads) == 2
    assert plugin_of(package_in(cache)).stat().st_mtime_ns == before


@pytest.mark.costly
def test_a_ci_job_keeps_its_link_until_a_person_runs_kl(repository, cache, downloads):
    plan(repository, CI="true")
    assert installed(repository).readlink() == package_in(cache)
    assert "init" not in plan(repository, CI="true").runs["a"]

    plan(repository, CI="false")
    assert not installed(repository).is_symlink()
    assert "init" not in plan(repository).runs["a"]
    assert len(downloads) == 1


@pytest.mark.costly
@pytest.mark.usefixtures("downloads")
def test_the_link_to_an_earlier_version_is_not_copied(repository, cache):
    plan(repository, CI="true")
    current = installed(repository)
    earlier = current.parents[1] / "0.9.0" / current.name
    earlier.parent.mkdir()
    earlier.symlink_to(package_in(cache))
    plan(repository)
    assert not os.path.lexists(earlier)
    assert not current.is_symlink()


@pytest.mark.usefixtures("downloads")
def test_a_failed_init_leaves_no_link(repository):
    [binary] = repository.terraform.folder.glob(Path(repository.terraform.program[0]).name)
    failing = f'[ "$1" = init ] && {{ {repository.terraform.program[0]} "$@"; exit 1; }}\nexec '
    binary.write_text(binary.read_text().replace("exec ", failing))
    plan(repository, code=1)
    assert not installed(repository).is_symlink()
    assert os.access(plugin_of(installed(repository)), os.X_OK)


@pytest.mark.costly
@pytest.mark.usefixtures("downloads")
def test_a_configured_cache_is_linked_as_by_terraform(repository, tmp_path):
    plan(repository, TF_PLUGIN_CACHE_DIR=str(tmp_path / "own"))
    assert installed(repository).readlink() == package_in(tmp_path.resolve() / "own")
    (repository.top / "a" / LOCK_FILE).unlink()
    repository.terraform.variables["TF_PLUGIN_CACHE_DIR"] = str(tmp_path / "own")
    repository.plain("a", "init")


@pytest.mark.usefixtures("cache")
def test_an_unpacked_mirror_is_linked_as_by_terraform(repository):
    install_providers(repository.terraform, "null")
    repository.root("a", NULL)
    plan(repository)
    assert installed(repository).readlink().is_relative_to(mirror_of(repository.terraform))


@pytest.mark.quick
@pytest.mark.opentofu
def test_a_lock_file_gets_no_provider_from_the_cache(repository, downloads):
    """Only for a download does `init` record the registry's checksums."""
    repository.root("b", NULL)
    repository.write(f"b/{LOCK_FILE}", "# It has no provider yet.")
    plan(repository, "-only a")
    plan(repository, "-only b")
    assert len(downloads) == 2


def _remove_permission(package):
    plugin_of(package).chmod(0o644)


def _leave_dangling_link(package):
    shutil.rmtree(package)
    package.symlink_to("gone")


@pytest.mark.parametrize(
    "corrupt",
    [
        pytest.param(_remove_permission, marks=pytest.mark.quick),
        _leave_dangling_link,
        pytest.param(lambda package: plugin_of(package).unlink(), marks=pytest.mark.costly),
    ],
    ids=["permission", "dangling", "empty"],
)
def test_a_corrupt_package_is_replaced(repository, cache, downloads, corrupt):
    """The root still has its link to that package."""
    plan(repository, CI="true")
    corrupt(package_in(cache))
    done = plan(repository, CI="true")
    assert f"replaced the corrupt {package_in(cache)}" in done.out + done.err
    assert os.access(plugin_of(package_in(cache)), os.X_OK)
    assert len(downloads) == 2


@pytest.mark.costly
def test_a_copy_that_cannot_run_is_restored_from_the_cache(repository, downloads):
    plan(repository)
    _remove_permission(installed(repository))
    plan(repository)
    assert len(downloads) == 1


@pytest.mark.costly
@pytest.mark.usefixtures("downloads")
def test_another_build_that_a_lock_file_accepts_stays_in_the_cache(repository, cache):
    plan(repository, CI="true")
    original = plugin_of(package_in(cache)).resolve()
    other = mirror_of(repository.terraform) / original.relative_to(cache)
    other.parent.mkdir(parents=True)
    shutil.copy(original, other)
    (other.parent / "NOTICE").write_text("This build has another checksum.")
    repository.terraform.find_providers_in(mirror_of(repository.terraform))
    repository.root("b", NULL)
    repository.plain("b", "init", "-backend=false")
    shutil.rmtree(repository.top / "b/.terraform")

    done = plan(repository, "-only b", CI="true")
    assert f"not using {package_in(cache)}" in done.out + done.err
    assert not (package_in(cache) / "NOTICE").exists()
