"""Run an example's github.yml as GitHub would, except for the installation of the tools."""

import re
import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.support.network.comment_api import REPOSITORY, TOKEN
from tests.support.teams.pipelines import Job, Repository

_OPERATORS = {"&&": " and ", "||": " or ", "!": " not "}


class GitHub(Repository):
    # The repository from which pull requests come.
    head_repository = REPOSITORY

    def run(self, event, commit, ref="refs/heads/main", **inputs):
        """Run the jobs that need no approval. The result can approve the apply."""
        run = _Run(self, event, commit, ref, inputs)
        if len(run.jobs) == 1:
            return run.job(*run.jobs)
        done = run.job("plan")
        has_failed = bool(done.exit_code)
        if run.starts(run.jobs["comment"], has_failed=has_failed):
            comment = run.job("comment")
            done = Job(done.exit_code or comment.exit_code, done.log + comment.log, done.summary)
        if run.starts(run.jobs["apply"], has_failed=has_failed):
            return replace(done, approve=partial(run.job, "apply"))
        return done


class _Run:
    def __init__(self, repository, event, commit, ref, inputs):
        self._repository, self._artifacts = repository, {}
        self._workflow = repository.workflow("github")
        assert event in self._workflow[True]  # YAML 1.1 reads the key `on` as a Boolean
        self.jobs = self._workflow["jobs"]
        self._claims = {"repository_id": 74, "event_name": event, "ref": ref, "sha": commit}
        self._context = {f"inputs.{name}": value for name, value in inputs.items()}
        self._context |= {
            "github.event_name": event,
            "github.repository": REPOSITORY,
            "github.token": TOKEN,
        }
        if event == "pull_request":
            self._context |= {
                "github.event.pull_request.number": "7",
                "github.event.pull_request.head.sha": commit,
                "github.event.pull_request.head.repo.full_name": repository.head_repository,
            }

    def starts(self, step_or_job, *, has_failed):
        condition = step_or_job.get("if", "'always'")
        if has_failed and "()" not in condition:  # success() is implied
            return False
        self._context["failure()"] = has_failed
        return self._evaluate(condition)

    def job(self, name):
        job, repository = self.jobs[name], self._repository
        directory, temp = repository.new_directory(), repository.new_directory()
        self._context["runner.temp"] = str(temp)
        variables = self._variables(job, temp)
        (temp / "step-summary").touch()
        exit_code, log = 0, ""
        for step in job["steps"]:
            if not self.starts(step, has_failed=bool(exit_code)):
                continue
            if "uses" in step:
                self._action(step, directory)
            elif step["name"] != "Install kl":
                env = variables | self._expand(step.get("env", {}))
                done = repository.run_script("/bin/bash", step["run"], directory, env)
                exit_code, log = exit_code or done.returncode, log + done.stdout
                variables |= _take_assignments(temp / "env")
                for key, value in _take_assignments(temp / "output").items():
                    self._context[f"steps.{step['id']}.outputs.{key}"] = value
        for key, value in self._expand(job.get("outputs", {})).items():
            self._context[f"needs.{name}.outputs.{key}"] = value
        self._context[f"needs.{name}.result"] = "failure" if exit_code else "success"
        return Job(exit_code, log, (temp / "step-summary").read_text())

    def _variables(self, job, temp):
        variables = self._expand(self._workflow["env"] | job.get("env", {}))
        claims = self._claims | {"actor": "ann", "run_id": temp.name}
        claims["workflow"] = self._workflow["name"]
        if "environment" in job:
            claims["environment"] = job["environment"]
        if "id-token" in job.get("permissions", self._workflow["permissions"]):
            variables |= self._repository.issuer.github_env(**claims)
        return variables | {
            "HOME": str(temp),
            "RUNNER_TEMP": str(temp),
            "GITHUB_ENV": str(temp / "env"),
            "GITHUB_OUTPUT": str(temp / "output"),
            "GITHUB_STEP_SUMMARY": str(temp / "step-summary"),
            "GITHUB_API_URL": self._repository.api.url,
            "GITHUB_SERVER_URL": "https://github.example.com",
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_WORKFLOW_REF": f"{REPOSITORY}/.github/workflows/terraform.yml@refs/heads/main",
        }

    def _action(self, step, directory):
        action, inputs = step["uses"].partition("@")[0], self._expand(step["with"])
        if action == "actions/checkout":
            self._repository.check_out(self._claims["sha"], directory)
        elif action == "actions/upload-artifact" and Path(inputs["path"]).exists():
            self._artifacts[inputs["name"]] = inputs["path"]
        elif action == "actions/download-artifact":
            is_required = not step.get("continue-on-error")
            if is_required or inputs["name"] in self._artifacts:
                Path(inputs["path"]).mkdir(exist_ok=True)
                shutil.copy(self._artifacts[inputs["name"]], inputs["path"])

    def _expand(self, values):
        def as_text(found):
            value = self._evaluate(found[1])
            return str(value).lower() if isinstance(value, bool) else value

        return {
            name: re.sub(r"\$\{\{ (.+?) \}\}", as_text, str(value))
            for name, value in values.items()
        }

    def _evaluate(self, expression):
        def as_python(found):
            word = found[0]
            if word.startswith("'"):
                return word
            return _OPERATORS.get(word) or repr(self._context.get(word, ""))

        words = r"'[^']*'|&&|\|\||!(?!=)|[\w.]+(?:\(\))?"
        return eval(re.sub(words, as_python, expression))  # noqa: S307 - our own workflow


def _take_assignments(path):
    lines = path.read_text().splitlines() if path.exists() else []
    path.unlink(missing_ok=True)
    return dict(line.split("=", 1) for line in lines)
