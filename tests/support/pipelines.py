"""Run the commands of the workflows in examples/ci, each job in a fresh clone."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

import yaml

from tests.support.pages import ROOT
from tests.support.terraform import environment

_GITLAB_JOBS = {  # with the source of their pipeline
    "pull_request": ("plan", "merge_request_event"),
    "push": ("review", "push"),
    "schedule": ("verify", "schedule"),
}


@dataclass(frozen=True)
class Job:
    exit_code: int
    log: str
    summary: str
    approve: Callable[[], "Job"] | None = None  # runs the job that waits for an approval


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
        """Run the first job of the workflow. The result can approve the second."""
        workflow, artifacts = self._workflow("github"), {}
        context = {"github.event_name": event}
        claims = {"repository_id": 74, "event_name": event, "ref": ref, "sha": commit}
        plan, apply = workflow["jobs"]["plan"], workflow["jobs"]["apply"]

        def run(job):
            return self._github_job(job, workflow["env"], claims, context, artifacts)

        done = run(plan)
        for name, value in plan["outputs"].items():
            context[f"needs.plan.outputs.{name}"] = _expand(value, context)
        if done.exit_code or not _holds(apply["if"], context):
            return done
        return replace(done, approve=lambda: run(apply))

    def _github_job(self, job, variables, claims, context, artifacts):
        clone = self._clone(claims["sha"])
        temp = clone.with_suffix(".temp")
        temp.mkdir()
        context["runner.temp"] = str(temp)
        if "environment" in job:
            claims = claims | {"environment": job["environment"]}
        variables = variables | self._issuer.github_env(**claims, actor="ann", run_id=clone.name)
        variables |= {name: _expand(value, context) for name, value in job["env"].items()}
        variables |= {
            "RUNNER_TEMP": str(temp),
            "GITHUB_ENV": str(temp / "env"),
            "GITHUB_OUTPUT": str(temp / "output"),
            "GITHUB_STEP_SUMMARY": str(temp / "summary"),
        }
        for step in job["steps"]:
            if "if" in step and not _holds(step["if"], context):
                continue
            if "-artifact@" in step.get("uses", ""):
                name, path = step["with"]["name"], Path(_expand(step["with"]["path"], context))
                if "upload" in step["uses"]:
                    artifacts[name] = path
                else:
                    shutil.copy(artifacts[name], path)
            elif "run" in step and step["name"] != "Install kl":
                done = _run(step["run"], clone, variables, temp / "summary")
                if done.exit_code:
                    break
                variables |= _take_assignments(temp / "env")
                for name, value in _take_assignments(temp / "output").items():
                    context[f"steps.{step['id']}.outputs.{name}"] = value
        return done

    def gitlab(self, event, commit, ref="refs/heads/main"):
        """Run the jobs of the pipeline. The result can start the child's manual job."""
        jobs, clone = self._workflow("gitlab"), self._clone(commit)
        name, source = _GITLAB_JOBS[event]
        claims = {"project_id": "20", "ref_path": ref, "ref_protected": "true", "sha": commit}
        first = claims | {"pipeline_source": source}
        for needed in jobs[name].get("needs", ()):
            done = self._gitlab_job(_extended(jobs, needed), self._clone(commit), first)
            if done.exit_code:
                return done
        done = self._gitlab_job(_extended(jobs, name), clone, first)
        if done.exit_code or event != "push":
            return done
        (generated,) = jobs["deploy"]["trigger"]["include"]
        child = yaml.safe_load((clone / generated["artifact"]).read_text())
        del child["include"]
        (job,) = (_extended(jobs | child, each) for each in child)

        def run():
            fresh = self._clone(commit)
            for needed in job.get("needs", ()):
                for path in jobs[needed["job"]]["artifacts"]["paths"]:
                    shutil.copy(clone / path, fresh)
            return self._gitlab_job(job, fresh, claims | {"pipeline_source": "parent_pipeline"})

        if job.get("when") == "manual":
            return replace(done, approve=run)
        return replace(done, exit_code=run().exit_code)

    def _gitlab_job(self, job, clone, claims):
        claims = claims | {"user_login": "ann", "environment": job.get("environment")}
        tokens = {
            name: self._issuer.sign(token["aud"], job_id=clone.name, **claims)
            for name, token in job.get("id_tokens", {}).items()
        }
        script = "\n".join(job.get("before_script", []) + job["script"])
        return _run(script, clone, job["variables"] | tokens, clone / "plan.md")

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


def _expand(text, context):
    return re.sub(r"\$\{\{ (\S+) \}\}", lambda found: context.get(found[1], ""), text)


def _holds(condition, context):
    terms = (re.fullmatch(r"(\S+) ([=!]=) '(.+)'", term) for term in condition.split(" && "))
    return all((context.get(term[1]) == term[3]) == (term[2] == "==") for term in terms)


def _take_assignments(path):
    lines = path.read_text().splitlines() if path.exists() else []
    path.unlink(missing_ok=True)
    return dict(line.split("=", 1) for line in lines)


def _extended(jobs, name):
    job = jobs[name]
    base = _extended(jobs, job["extends"]) if "extends" in job else {"variables": {}}
    return base | job | {"variables": base["variables"] | job.get("variables", {})}


def _run(script, clone, variables, summary):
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
    text = summary.read_text() if summary.exists() else ""
    return Job(done.returncode, done.stdout + done.stderr, text)
