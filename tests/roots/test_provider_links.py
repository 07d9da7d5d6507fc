"""Further root modules get a link to a verified provider, and otherwise the usual `init`."""

import json
import os
import re
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.clouds.relay import relaying
from tests.support.modules.scoped_plans import install_providers, mirror_of
from tests.support.modules.switching import block
from tests.support.modules.terraform import OLD_BINARIES, Terraform
from tests.support.network.network_mirror import network_mirror
from tests.support.teams.monorepo import Monorepo, git_module

pytestmark = pytest.mark.slow

LOCK_FILE = ".terraform.lock.hcl"
NULL = 'resource "null_resource" "a" {}'
PET = 'resource "random_pet" "a" {}'
COUNTING = """
from pyengine.client.terraform.relay import schemas
from pyengine.provider import lockfile
def counted(function):
    def call(*args):
        print("calling", function.__name__, flush=True)
        return function(*args)
    return call
lockfile.file_hash, schemas._request = counted(lockfile.file_hash), counted(schemas._request)
"""
USUAL = [[]]  # one init, which skips no provider


def requiring(name, version):
    return f'terraform {{\nrequired_providers {{\n{name} = {{ version = "{version}" }}\n}}\n}}\n'


class Job:
    """A repository with committed lock files, and a record of the providers that `init` skips."""

    def __init__(self, repository):
        self.repository, self.top = repository, repository.top
        self.cache = repository.terraform.folder / "cache"
        repository.terraform.variables["XDG_CACHE_HOME"] = str(self.cache)
        self._log = repository.terraform.folder / "inits.log"
        self._log.touch()
        self.binary = repository.terraform.folder / Path(repository.terraform.program[0]).name
        record = f'echo "${{PWD##*/}} ${{TF_REATTACH_PROVIDERS:-[]}}" >>{self._log}'
        self.before_binary(f'case " $* " in *" init "*) {record};; esac')

    def before_binary(self, line):
        self.binary.write_text(self.binary.read_text().replace("exec ", f"{line}\nexec "))

    def root(self, name, text):
        """Write a root with the lock file that Terraform creates."""
        self.repository.root(name, text)
        self.repository.plain(name, "init", "-backend=false")
        shutil.rmtree(self.top / name / ".terraform")

    def lock_file(self, name):
        return self.top / name / LOCK_FILE

    def skipped(self, name):
        """Return the types of the providers that each `init` of a root has skipped."""
        lines = (line.split(" ", 1) for line in self._log.read_text().splitlines())
        return [
            sorted(source.rpartition("/")[2] for source in json.loads(attached))
            for directory, attached in lines
            if directory == name
        ]

    def plugin(self, name, provider="null"):
        [package] = (self.top / name).glob(f".terraform/providers/*/*/{provider}/*/*_*[!k]")
        [plugin] = package.glob("terraform-provider-*")
        return plugin.resolve()

    def plain_lock_file(self, name):
        """Return the lock file after Terraform's own `init` in a copy of the root."""
        copy = shutil.copytree(self.top / name, self.top.parent / "copy")
        self.repository.terraform(f"-chdir={copy}", "init")
        return (copy / LOCK_FILE).read_text()


@pytest.fixture
def job(repository):
    install_providers(repository.terraform, "null", "random")
    return Job(repository)


@pytest.fixture
def second(job):
    """The job after the plan of a first root, with the unplanned root b."""
    for name in "ab":
        job.root(name, NULL)
    job.repository.plan("-only a")
    return job


def _check_one_download(repository):
    job = Job(repository)
    with network_mirror(repository.terraform, "null") as (_, downloads):
        for name in "abc":
            job.root(name, NULL)
        locked = "# Reviewed.\n" + job.lock_file("a").read_text()
        for name in "abc":
            job.lock_file(name).write_text(locked)
        downloads.clear()
        done = repository.apply("-jobs=3")
        assert len(downloads) == 1

    assert done.results == dict.fromkeys("abc", "applied")
    first, *others = sorted("abc", key=job.skipped)
    assert job.skipped(first) == USUAL
    shutil.rmtree(job.top / first / ".terraform")
    for name in others:
        assert job.skipped(name) == [["null"]]
        assert job.lock_file(name).read_text() == locked
        repository.plain(name, "plan", "-detailed-exitcode")
    assert "init" not in repository.kl(f"plan -recursive -only {others[0]}").runs[others[0]]


@pytest.mark.quick
@pytest.mark.opentofu
@pytest.mark.real_executables
def test_roots_wait_for_one_installation_and_get_a_link(repository):
    _check_one_download(repository)


@pytest.mark.costly
@pytest.mark.parametrize("program", OLD_BINARIES, ids=lambda program: Path(program[0]).name)
def test_the_oldest_releases_get_links(program, tmp_path, backend):
    terraform = Terraform(tmp_path.resolve(), program)
    _check_one_download(Monorepo(terraform, backend.server.url, backend.name))


@pytest.mark.costly
@pytest.mark.parametrize("with_copies", [False, True])
def test_a_job_hashes_a_package_and_requests_its_schema_once(job, with_copies):
    for name in "abc":
        job.root(name, NULL)
    if with_copies:
        shutil.copytree(mirror_of(job.repository.terraform), job.cache / "kilolock/plugins")
    client = relaying(job.repository.terraform, COUNTING)
    printed = client(f"-chdir={job.top}", "plan", "-recursive", "-jobs=3")
    assert job.plugin("c").is_relative_to(job.top) == with_copies
    assert printed.count("calling file_hash") == 1
    assert printed.count("calling _request") == 1


@pytest.mark.costly
def test_a_refresh_gets_links(second):
    second.repository.apply()
    second.repository.clean()
    rows = json.loads(second.repository.kl("refresh -recursive -json").out)
    assert [row["checked"] for row in rows] == [1, 1]
    assert second.skipped("a")[-1] == ["null"]


@pytest.mark.costly
def test_a_mirrored_root_gets_links(job):
    repository, bucket = job.repository, job.repository.prefix
    source = repository.terraform.folder / "source"
    (source / bucket).mkdir(parents=True)
    for name in "ab":
        repository.write(f"{name}/main.tf", NULL)
        repository.plain(name, "init")
        repository.plain(name, "apply", "-auto-approve")
        (job.top / name / "terraform.tfstate").rename(source / bucket / f"{name}.tfstate")
        repository.write(f"{name}/backend.tf", block(bucket=bucket, key=f"{name}.tfstate"))
    repository.clean()
    repository.kl(f"mirror {source} -prefix={bucket}", KL_STATE_URL=repository.url)

    client = repository.client(KL_IAC_BIN=str(job.binary), KL_STATE_URL=repository.url)
    rows = json.loads(client("refresh", "-recursive", "-json"))
    assert [row["checked"] for row in rows] == [1, 1]
    assert sorted(job.skipped("a") + job.skipped("b")) == [[], ["null"]]


@pytest.mark.costly
def test_each_root_gets_its_own_version(job):
    versions = sorted(mirror_of(job.repository.terraform).glob("*terraform.io/*/random/*"))
    if len(versions) < 2:
        pytest.skip("KL_TEST_PROVIDER_MIRROR does not have all of two versions of random")
    wanted = dict(zip("abcd", [path.name for path in versions[:2]] * 2, strict=True))
    for name, version in wanted.items():
        job.root(name, requiring("random", version) + PET)
    job.repository.apply("-jobs=1")
    assert [job.skipped(name) for name in wanted] == [USUAL, USUAL, [["random"]], [["random"]]]
    for name, version in wanted.items():
        assert version in job.plugin(name, "random").parts


@pytest.mark.costly
def test_init_installs_only_the_providers_that_the_job_lacks(second):
    second.root("c", f"{NULL}\n{PET}")
    assert second.repository.apply("-only c").results == {"c": "applied"}
    assert second.skipped("c") == [["null"]]


@pytest.mark.quick
def test_a_package_whose_checksum_the_lock_file_lacks_does_not_run(second):
    locked = re.sub(r'"h1:[^"]*"', f'"h1:{"A" * 43}="', second.lock_file("b").read_text())
    second.lock_file("b").write_text(locked)
    done = second.repository.plan("-only b", 1)
    assert "checksums" in done.out
    assert second.skipped("b") == USUAL
    assert second.lock_file("b").read_text() == locked


@pytest.mark.costly
def test_a_changed_package_is_neither_linked_nor_applied(repository):
    job = Job(repository)
    repository.terraform.variables["CI"] = "true"
    with network_mirror(repository.terraform, "null") as (_, downloads):
        for name in "abc":
            job.root(name, NULL)
        repository.plan("-only a -only b -jobs=1")
        assert job.skipped("b") == [["null"]]
        repository.plain("b", "plan", "-out=saved")
        changed = job.plugin("b")
        before = changed.stat()
        with changed.open("r+b") as file:
            file.seek(-1, os.SEEK_END)
            file.write(b"!")
        os.utime(changed, ns=(before.st_atime_ns, before.st_mtime_ns))

        refused = repository.terraform.attempt(f"-chdir={job.top / 'b'}", "apply", "saved")
        assert "does not match any of the checksums" in " ".join(refused.err.split())
        downloads.clear()
        assert repository.apply("-only c").results == {"c": "applied"}
        assert len(downloads) == 1
    assert job.skipped("c") == USUAL
    assert job.plugin("c").read_bytes()[-1:] != b"!"


@pytest.mark.costly
def test_a_changed_copy_in_the_root_is_left_to_init(second):
    package = next(second.top.glob("a/.terraform/providers/*/*/*/*/*_*[!k]"))
    own = second.top / "b" / package.relative_to(second.top / "a")
    own.mkdir(parents=True)
    (own / second.plugin("a").name).write_text("truncated")
    (own / second.plugin("a").name).chmod(0o755)
    assert second.repository.apply("-only b").results == {"b": "applied"}
    assert second.skipped("b") == USUAL


@pytest.mark.costly
def test_concurrent_jobs_share_one_installation(repository):
    job = Job(repository)
    with network_mirror(repository.terraform, "null") as (_, downloads), ExitStack() as stack:
        for name in "abcd":
            job.root(name, NULL)
        downloads.clear()
        runs = []
        for one, other in ("ab", "cd"):
            client = repository.client(KL_IAC_BIN=str(job.binary))
            client = replace(client, folder=client.folder / one)
            shutil.copy(repository.terraform.folder / "cli.tfrc", client.folder)
            words = ("apply", "-recursive", "-auto-approve", "-only", one, "-only", other)
            runs.append(stack.enter_context(client.running(*words)))
        assert [run.finish().exit_code for run in runs] == [0, 0]
        assert len(downloads) == 1
    assert sorted(map(job.skipped, "abcd")) == [USUAL, [["null"]], [["null"]], [["null"]]]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("edit", "skipped"),
    [("no lock file", USUAL), ("new provider", USUAL), ("new in a module", [["null"], []])],
)
def test_a_missing_lock_entry_is_added_as_by_terraform(second, edit, skipped):
    if edit == "no lock file":
        second.lock_file("b").unlink()
    else:
        added = PET if edit == "new provider" else git_module(second.repository, PET)
        second.repository.write("b/added.tf", requiring("null", ">= 3.0") + added)
    expected = second.plain_lock_file("b")
    second.repository.plan("-only b")
    assert second.skipped("b") == skipped
    assert second.lock_file("b").read_text() == expected


@pytest.mark.costly
@pytest.mark.opentofu
def test_an_unused_lock_entry_is_removed_as_by_terraform(second):
    second.root("b", f"{NULL}\n{PET}")
    second.repository.root("b", requiring("null", ">= 3.0") + NULL)
    expected = second.plain_lock_file("b")
    second.repository.plan("-only b")
    assert second.skipped("b") == [["null"], []]
    assert second.lock_file("b").read_text() == expected


@pytest.mark.parametrize("place", ["root", pytest.param("module", marks=pytest.mark.quick)])
def test_init_reports_a_version_that_misses_a_constraint(second, place):
    text = requiring("null", "< 3.0")
    is_remote = place == "module"
    second.repository.write("b/more.tf", git_module(second.repository, text) if is_remote else text)
    done = second.repository.plan("-only b -no-color", 1)
    assert done.out.count("Error: Failed to ") == 1
    assert "does not match configured version constraint" in " ".join(done.out.split())
    assert second.skipped("b") == ([["null"], []] if is_remote else USUAL)


@pytest.mark.costly
@pytest.mark.opentofu
def test_init_checks_the_constraints_of_a_test_module(second):
    second.repository.write("b/setup/main.tf", requiring("null", "< 3.0"))
    second.repository.write("b/a.tftest.hcl", 'run "a" {\nmodule { source = "./setup" }\n}')
    done = second.repository.plan("-only b -no-color", 1)
    assert "does not match configured version constraint" in " ".join(done.out.split())
    assert second.skipped("b") == USUAL


@pytest.mark.costly
def test_a_failed_init_is_not_repeated(second):
    """A cancelled job may have ended it."""
    second.before_binary('[ "$1" = init ] && kill $$')
    assert second.repository.plan("-only b", 1).runs == {"b": ["init"]}
    assert second.skipped("b") == [["null"]]


@pytest.mark.costly
def test_a_downloaded_module_that_allows_the_version_keeps_the_link(second):
    module = git_module(second.repository, requiring("null", "~> 3.0") + NULL)
    second.repository.root("b", module)
    assert second.repository.apply("-only b").results == {"b": "applied"}
    assert second.skipped("b") == [["null"]]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("flags", "skipped"),
    [
        ("-upgrade", USUAL),
        ("-plugin-dir=MIRROR", USUAL),
        ("-lockfile=readonly -backend-config retry_max=1", [["null"]]),
    ],
)
def test_flags_that_select_packages_get_the_usual_init(second, flags, skipped):
    flags = flags.replace("MIRROR", str(mirror_of(second.repository.terraform)))
    second.repository.plan("-only b", TF_CLI_ARGS_init=flags)
    assert second.skipped("b") == skipped


@pytest.mark.costly
def test_dev_overrides_get_the_usual_init(second):
    settings = second.repository.terraform.folder / "cli.tfrc"
    override = f'dev_overrides {{ "hashicorp/time" = "{second.top}" }}\n  filesystem_mirror'
    settings.write_text(settings.read_text().replace("filesystem_mirror", override))
    second.repository.plan("-only b")
    assert second.skipped("b") == USUAL


@pytest.mark.costly
@pytest.mark.parametrize("change", [r"s/ v1\.[0-9]*/ v1.99/", "1s/$/-beta1/", "s/^on .*/on a_b/"])
def test_an_untested_release_or_another_platform_gets_the_usual_init(second, change):
    real = second.repository.terraform.program[0]
    second.before_binary(f"""[ "$*" = version ] && {{ {real} version | sed '{change}'; exit; }}""")
    done = second.repository.plan("-only b -explain")
    is_explained = "untested release, so init verifies the cached providers" in done.out + done.err
    assert is_explained == ("^on" not in change)
    assert second.skipped("b") == USUAL
