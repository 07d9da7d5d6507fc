"""The keys that only the platforms interpret, so that no run on a mock can show them."""

import re
import shutil
import subprocess

import pytest
import yaml

from tests.support.project.pages import ROOT
from tests.support.teams.gitlab_runner import extended

GITHUB, GITLAB = ROOT / "examples/ci/github.yml", ROOT / "examples/ci/gitlab.yml"


def gitlab_jobs():
    workflow = yaml.safe_load(GITLAB.read_text())
    return {name: extended(workflow, name) for name in workflow if name.startswith("terraform-")}


@pytest.mark.skipif(not shutil.which("actionlint"), reason="actionlint is not on PATH")
def test_the_github_workflow_is_valid():
    newer_than_actionlint = 'unexpected key "queue" for "concurrency" section'
    command = [shutil.which("actionlint"), "-ignore", newer_than_actionlint, GITHUB]
    subprocess.run(command, check=True)


def test_on_github_applies_take_turns_and_no_run_cancels_another():
    workflow = yaml.safe_load(GITHUB.read_text())
    assert "concurrency" not in workflow
    groups = {name: job.get("concurrency") for name, job in workflow["jobs"].items()}
    assert groups.pop("apply") == {"group": "terraform-apply", "queue": "max"}
    assert not any(groups.values())


def test_on_gitlab_applies_take_turns():
    assert gitlab_jobs()["terraform-apply"]["resource_group"] == "terraform"


def test_a_second_approval_holds_only_the_apply():
    on_github = yaml.safe_load(GITHUB.read_text())["jobs"]
    for jobs, expected in ((on_github, "apply"), (gitlab_jobs(), "terraform-apply")):
        names = [name for name, job in jobs.items() if job.get("environment") == "production"]
        assert names == [expected]


def test_on_gitlab_a_manual_apply_blocks_the_later_jobs():
    """A rule's `when` would override the job's, and `allow_failure: true` makes it optional."""
    apply = gitlab_jobs()["terraform-apply"]
    assert not any("when" in rule for rule in apply["rules"])
    assert apply["allow_failure"] == {"exit_codes": 1}


@pytest.mark.parametrize("keyword", ["image", "inherit"])
def test_all_gitlab_jobs_have_the_same_runners(keyword):
    jobs = gitlab_jobs()
    assert all(job[keyword] == jobs["terraform-plan"][keyword] for job in jobs.values())


# GitHub's apply passes the signals on instead, which test_merge_result.py checks.
@pytest.mark.parametrize(
    ("file", "expected"), [(GITHUB, {"refresh", "plan"}), (GITLAB, {"apply", "refresh", "plan"})]
)
def test_a_workflow_starts_each_kl_that_writes_with_exec(file, expected):
    """Only the commands that write wait for a lock."""
    writers = re.findall(r"(?m)(\S+) +kl (\w+) .*-lock-timeout.*[^&\n]$", file.read_text())
    assert {prefix for prefix, _ in writers} == {"exec"}
    assert {command for _, command in writers} == expected
