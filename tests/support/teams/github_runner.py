"""Run an example's github.yml as GitHub would, except for the installation of the tools."""

import re
from graphlib import TopologicalSorter
from pathlib import Path

from tests.support.network.comment_api import REPOSITORY
from tests.support.teams.pipelines import Repository, Run

_OPERATORS = {"&&": " and ", "||": " or ", "!": " not "}


class GitHub(Repository):
    # The repository from which pull requests come.
    head_repository = REPOSITORY

    def run(self, event, commit, ref="refs/heads/main", request=None, **inputs):
        """Run all jobs. No environment has required reviewers."""
        return _WorkflowRun(self, event, commit, ref, request, inputs).start()


class _WorkflowRun:
    def __init__(self, repository, event, commit, ref, request, inputs):
        self._repository, self._request, self._attempt = repository, request, 0
        self._artifact_ids = {}  # by name
        self._workflow = repository.workflow("github")
        triggers = self._workflow[True]  # YAML 1.1 reads the key `on` as a Boolean
        assert event in triggers
        assert all(name in triggers[event]["inputs"] for name in inputs)
        self._claims = {"repository_id": 74, "event_name": event, "ref": ref, "sha": commit}
        self._event = {f"inputs.{name}": value for name, value in inputs.items()}
        self._event |= {
            "github.event_name": event,
            "github.ref": ref,
            "github.repository": REPOSITORY,
        }
        if request:
            self._event |= {
                "github.event.pull_request.number": str(request.number),
                "github.event.pull_request.head.sha": commit,
                "github.event.pull_request.head.repo.full_name": repository.head_repository,
            }

    def start(self):
        self._attempt += 1
        self._context = self._event | {"github.run_attempt": str(self._attempt)}
        self._log = self._summary = ""
        jobs, results = self._workflow["jobs"], {}
        needs = {name: _as_list(job.get("needs", [])) for name, job in jobs.items()}
        for name in TopologicalSorter(needs).static_order():
            results[name] = "skipped"
            has_failed = any(results[needed] != "success" for needed in needs[name])
            if self._starts(jobs[name], has_failed=has_failed):
                results[name] = self._job(name, jobs[name])
            self._context[f"needs.{name}.result"] = results[name]
        exit_code = int("failure" in results.values())
        number = self._artifact_ids.get("review")
        return Run(exit_code, self._log, self._summary, number, self.start)

    def _starts(self, step_or_job, *, has_failed):
        condition = step_or_job.get("if", "'always'")
        if has_failed and "()" not in condition:  # success() is implied
            return False
        self._context["failure()"] = has_failed
        return self._evaluate(condition)

    def _job(self, name, job):
        repository = self._repository
        directory, temp = repository.new_directory(), repository.new_directory()
        permissions = job.get("permissions", self._workflow["permissions"])
        self._context = {k: v for k, v in self._context.items() if not k.startswith("steps.")}
        self._context["runner.temp"] = str(temp)
        self._context["github.token"] = repository.api.new_token(permissions)
        variables = self._variables(job, permissions, temp)
        has_failed = False
        for step in job["steps"]:
            if not self._starts(step, has_failed=has_failed):
                continue
            if "uses" in step:
                self._action(step, directory)
            elif step["name"] != "Install kl":
                has_failed |= bool(self._script(step, directory, temp, variables))
                variables |= _take_assignments(temp / "env")
        for key, value in self._expand(job.get("outputs", {})).items():
            self._context[f"needs.{name}.outputs.{key}"] = value
        return "failure" if has_failed else "success"

    def _script(self, step, directory, temp, variables):
        assert "${{" not in step["run"], "an expression in a script would run users' text as code"
        (temp / "step-summary").write_text("")  # each step has its own
        env = variables | self._expand(step.get("env", {}))
        done = self._repository.run_script("/bin/bash", step["run"], directory, env)
        self._log += done.stdout
        self._summary += (temp / "step-summary").read_text()
        for key, value in _take_assignments(temp / "output").items():
            self._context[f"steps.{step['id']}.outputs.{key}"] = value
        return done.returncode

    def _variables(self, job, permissions, temp):
        variables = self._expand(self._workflow["env"] | job.get("env", {}))
        claims = self._claims | {"actor": "ann", "run_id": temp.name}
        claims["workflow"] = self._workflow["name"]
        if "environment" in job:
            claims["environment"] = job["environment"]
        if "id-token" in permissions:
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
            "GITHUB_EVENT_NAME": claims["event_name"],
            "GITHUB_SHA": claims["sha"],
        }

    def _action(self, step, directory):
        action, inputs = step["uses"].partition("@")[0], self._expand(step["with"])
        if action == "actions/checkout":
            self._check_out(inputs.get("ref"), directory)
        elif action == "actions/upload-artifact":
            self._upload(step.get("id"), inputs)
        elif action == "actions/download-artifact":
            files = self._repository.api.artifacts[self._artifact_ids[inputs["name"]]]
            for name, content in files.items():
                Path(inputs["path"], name).write_bytes(content)

    def _check_out(self, ref, directory):
        self._repository.check_out(ref or self._claims["sha"], directory)
        if self._request and not ref:  # a pull request's run gets the result of its merge
            base = f"origin/{self._request.base}"
            self._repository.git("-C", directory, "merge", "--quiet", "--no-edit", base)

    def _upload(self, step_id, inputs):
        api, paths = self._repository.api, map(Path, inputs["path"].splitlines())
        files = {path.name: path.read_bytes() for path in paths if path.exists()}
        if not files:
            return
        if inputs["name"] in self._artifact_ids:
            assert inputs["overwrite"] == "True"
            del api.artifacts[self._artifact_ids[inputs["name"]]]
        number = self._artifact_ids[inputs["name"]] = next(api.ids)
        api.artifacts[number] = files
        self._context[f"steps.{step_id}.outputs.artifact-id"] = str(number)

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

        words = r"'[^']*'|&&|\|\||!(?!=)|[\w.-]+(?:\(\))?"
        return eval(re.sub(words, as_python, expression))  # noqa: S307 - our own workflow


def _as_list(value):
    return [value] if isinstance(value, str) else value


def _take_assignments(path):
    lines = path.read_text().splitlines() if path.exists() else []
    path.unlink(missing_ok=True)
    return dict(line.split("=", 1) for line in lines)
