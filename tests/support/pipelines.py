"""Run the commands of the workflows in examples/ci, each job in a fresh clone."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import yaml

from tests.support.pages import ROOT
from tests.support.terraform import environment

_GITLAB_JOBS = {"pull_request": "plan", "push": "apply", "schedule": "nightly"}


@dataclass(frozen=True)
class Job:
    exit_code: int
    log: str
    summary: str


class Repository:
    """A git repository whose jobs get identity tokens from `issuer`, and no other secret."""

    def __init__(self, parent, server_url, issuer, state):
        self._parent, self._url, self._issuer, self._runs = parent, server_url, issuer, count(1)
        self._origin = parent / "origin"
        self._origin.mkdir(parents=True)
        self._git("init", "--initial-branch=main")
        address = f"{server_url}/v1/states/{state}"
        lines = "".join(f'{kind}address = "{address}"\n' for kind in ("", "lock_", "unlock_"))
        (self._origin / "backend.tf").write_text(f'terraform {{\nbackend "http" {{\n{lines}}}\n}}')

    def commit(self, configuration):
        (self._origin / "main.tf").write_text(configuration)
        self._git("add", ".")
        self._git("-c", "user.name=ci", "-c", "user.email=ci@example.com", "commit", "-m", "Change")
        return self._git("rev-parse", "HEAD")

    def github(self, event, commit, ref="refs/heads/main"):
        workflow, clone = self._workflow("github"), self._clone(commit)
        exported = clone.with_suffix(".env")
        exported.touch()
        variables = workflow["env"] | self._issuer.github_env(
            repository_id=74, event_name=event, ref=ref, sha=commit, actor="ann", run_id=clone.name
        )
        variables |= {
            "GITHUB_EVENT_NAME": event,
            "GITHUB_ENV": str(exported),
            "GITHUB_STEP_SUMMARY": str(clone / "plan.md"),
        }
        for step in workflow["jobs"]["terraform"]["steps"]:
            if "run" not in step or step["name"] == "Install kl":
                continue
            if "if" in step and re.fullmatch("github.event_name == '(.+)'", step["if"])[1] != event:
                continue
            job = _run(step["run"], clone, variables)
            if job.exit_code:
                break
            variables |= dict(line.split("=", 1) for line in exported.read_text().splitlines())
        return job

    def gitlab(self, event, commit, ref="refs/heads/main"):
        workflow, clone = self._workflow("gitlab"), self._clone(commit)
        job = workflow["default"] | workflow[_GITLAB_JOBS[event]]
        claims = {"project_id": "20", "ref_path": ref, "ref_protected": "true", "sha": commit}
        tokens = {
            name: self._issuer.sign(token["aud"], user_login="ann", job_id=clone.name, **claims)
            for name, token in job["id_tokens"].items()
        }
        script = "\n".join(job["before_script"] + job["script"])
        return _run(script, clone, workflow["variables"] | job["variables"] | tokens)

    def _workflow(self, name):
        text = (ROOT / f"examples/ci/{name}.yml").read_text()
        return yaml.safe_load(text.replace("https://kilolock.example.com", self._url))

    def _clone(self, commit):
        clone = self._parent / str(next(self._runs))
        self._git("clone", ".", clone)
        self._git("-C", clone, "checkout", commit)
        return clone

    def _git(self, *words):
        command, env = ["git", *words], environment(GIT_CONFIG_GLOBAL=os.devnull)
        return subprocess.check_output(command, cwd=self._origin, env=env, text=True).strip()


def _run(script, clone, variables):
    home = clone.with_suffix(".home")
    home.mkdir(exist_ok=True)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        ["/bin/bash", "-ec", script],
        cwd=clone,
        env={"HOME": str(home), "PATH": path, "CHECKPOINT_DISABLE": "1"} | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
        timeout=300,
    )
    summary = clone / "plan.md"
    text = summary.read_text() if summary.exists() else ""
    return Job(done.returncode, done.stdout + done.stderr, text)
