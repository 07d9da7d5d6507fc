"""The release workflow builds files that a team can verify and pin."""

import os
import shutil
import subprocess
import sys
import tarfile
import tomllib
from hashlib import sha256
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
WORKFLOW = ROOT / ".github/workflows/release.yml"
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
NAME = f"kilolock-{PROJECT['version']}"


def run_step(name, directory, tag=f"v{PROJECT['version']}"):
    """Run a step of the build job. Its `make` builds this checkout into directory/dist."""
    steps = yaml.safe_load(WORKFLOW.read_text())["jobs"]["build"]["steps"]
    (script,) = (step["run"] for step in steps if step.get("name") == name)
    make = f'make() {{ command make -C "{ROOT}" DIST="$PWD/dist" "$@"; }}'
    command = [shutil.which("bash"), "-ec", f"{make}\n{script}"]
    env = os.environ | {"GITHUB_REF_NAME": tag}
    return subprocess.run(command, cwd=directory, env=env, check=False).returncode


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    directory = tmp_path_factory.mktemp("release")
    assert run_step("Build the files", directory) == 0
    return directory / "dist"


@pytest.mark.slow
def test_every_file_has_its_checksum(dist):
    names = ["constraints.txt", f"{NAME}-py3-none-any.whl", f"{NAME}.tar.gz"]
    expected = {f"{sha256((dist / name).read_bytes()).hexdigest()}  {name}" for name in names}
    assert set((dist / "SHA256SUMS").read_text().splitlines()) == expected


@pytest.mark.slow
def test_the_source_archive_has_the_constraints_and_no_installed_tools(dist):
    with tarfile.open(dist / f"{NAME}.tar.gz") as archive:
        names = archive.getnames()
    assert f"{NAME}/deploy/constraints.txt" in names
    assert not [name for name in names if "/node_modules/" in name or "/.venv/" in name]


@pytest.mark.slow
def test_only_the_tag_of_this_version_is_released(dist):
    assert run_step("Compare the tag with the version", dist.parent) == 0
    assert run_step("Compare the tag with the version", dist.parent, tag="v0.0.1") == 1


@pytest.mark.costly
def test_the_source_archive_builds_without_the_test_tools(dist, tmp_path):
    with tarfile.open(dist / f"{NAME}.tar.gz") as archive:
        archive.extractall(tmp_path, filter="data")
    source = tmp_path / NAME
    command = [shutil.which("make"), "dist", f"PYTHON={sys.executable}"]
    subprocess.run(command, cwd=source, check=True)
    assert (source / f"dist/{NAME}-py3-none-any.whl").exists()
    assert not (source / ".venv/bin/pytest").exists()


def installation(platform):
    """Return the commands with which an example workflow installs kl."""
    workflow = yaml.safe_load((ROOT / f"examples/ci/{platform}.yml").read_text())
    if platform == "github":
        steps = workflow["jobs"]["plan"]["steps"]
        return [step["run"] for step in steps if step.get("name") == "Install kl"]
    lines = workflow[".terraform-kl"]["before_script"]
    return [line for line in lines if "TF_HTTP_PASSWORD" not in line]


@pytest.mark.costly
@pytest.mark.parametrize("platform", ["github", "gitlab"])
def test_an_example_workflow_installs_the_release_from_its_cache(dist, tmp_path, platform):
    uv = tmp_path / ".terraform/uv"
    env = os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{os.defpath}",
        "CI_PROJECT_DIR": str(tmp_path),
        "KILOLOCK_PACKAGE": f"{dist}/{NAME}-py3-none-any.whl",
    }
    if platform == "github":  # the action setup-uv chooses the directories
        env |= {
            "PATH": f"{uv}/bin:{env['PATH']}",
            "UV_CACHE_DIR": f"{uv}/cache",
            "UV_TOOL_DIR": f"{uv}/tools",
            "UV_TOOL_BIN_DIR": f"{uv}/bin",
        }
    job = ["/bin/sh", "-ec", "\n".join([*installation(platform), "command -v kl", "kl -version"])]
    subprocess.run(job, cwd=tmp_path, env=env, check=True)
    shutil.rmtree(uv / "tools")
    shutil.rmtree(uv / "bin")

    printed = subprocess.check_output(job, cwd=tmp_path, env=env | {"UV_OFFLINE": "1"}, text=True)
    assert printed.startswith(f"{uv}/bin/kl\n")
    assert PROJECT["version"] in printed


@pytest.mark.parametrize("platform", ["linux x86_64", "darwin arm64", "darwin x86_64"])
def test_the_constraints_pin_every_dependency(platform):
    environment = dict(zip(("sys_platform", "platform_machine"), platform.split(), strict=True))

    def applicable(lines):
        parsed = (Requirement(line) for line in lines if not line.startswith("#"))
        return [each for each in parsed if not each.marker or each.marker.evaluate(environment)]

    lines = (ROOT / "deploy/constraints.txt").read_text().splitlines()
    pins = {pin.name: str(pin.specifier).removeprefix("==") for pin in applicable(lines)}
    extras = PROJECT["optional-dependencies"]
    for requirement in applicable(PROJECT["dependencies"] + extras["s3"] + extras["postgresql"]):
        assert pins[requirement.name] in requirement.specifier, "run: make constraints"


@pytest.mark.slow
@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_a_mac_needs_no_compiler(machine):
    arguments = (
        "pip compile pyproject.toml --extra clouds --extra postgresql --quiet"
        " --constraint deploy/constraints.txt"
        f" --only-binary :all: --python-platform {machine}-apple-darwin"
    )
    subprocess.run([Path(sys.executable).with_name("uv"), *arguments.split()], cwd=ROOT, check=True)


def test_actionlint_accepts_the_workflows():
    actionlint = shutil.which("actionlint") or pytest.skip("actionlint is not installed")
    subprocess.run([actionlint, *WORKFLOW.parent.glob("*.yml")], check=True)
