"""Run an example's gitlab.yml as GitLab would, in an image without bash, root or a home."""

import re
import shutil
from dataclasses import replace
from string import Template

import yaml

from tests.support.network.comment_api import TOKEN
from tests.support.teams.pipelines import Job, Repository

# Tests name events as GitHub does.
_SOURCES = {"pull_request": "merge_request_event", "workflow_dispatch": "web"}


class GitLab(Repository):
    def run(self, event, commit, ref="refs/heads/main", **inputs):
        """Run the jobs of the pipeline. The result can start the child's manual job."""
        pipeline = _Pipeline(self, commit, ref, inputs)
        source, result = _SOURCES.get(event, event), Job(0, "", "")
        for name in pipeline.jobs:
            job = extended(pipeline.jobs, name)
            if not _starts(job, source, has_failed=bool(result.exit_code)):
                continue
            if "trigger" in job:
                return pipeline.trigger(job, result)
            done = pipeline.job(name, job, source)
            result = Job(result.exit_code or done.exit_code, result.log + done.log, done.summary)
        return result


class _Pipeline:
    def __init__(self, repository, commit, ref, inputs):
        self._repository, self._commit, self._ref = repository, commit, ref
        self.jobs, self._directories = repository.workflow("gitlab"), {}
        declared = self.jobs.pop("variables", {})
        self._globals = {name: each["value"] for name, each in declared.items()}
        for name, value in inputs.items():
            self._globals[f"KILOLOCK_{name.upper()}"] = "true" if value is True else value

    def trigger(self, bridge, result):
        (generated,) = bridge["trigger"]["include"]
        file = self._directories[generated["job"]] / generated["artifact"]
        child = yaml.safe_load(file.read_text())
        (name,) = child.keys() - {"include", "stages"}
        job = extended(self.jobs | child, name)
        assert job["stage"] in child["stages"]
        if job.get("when") == "manual":
            return replace(result, approve=lambda: self.job(name, job, "parent_pipeline"))
        return replace(result, exit_code=self.job(name, job, "parent_pipeline").exit_code)

    def job(self, name, job, source):
        repository = self._repository
        directory = self._directories[name] = repository.new_directory()
        if job["variables"].get("GIT_STRATEGY") != "empty":
            repository.check_out(self._commit, directory)
        for needed in job["needs"]:
            self._download(needed if isinstance(needed, str) else needed["job"], directory)
        variables = self._variables(job, source, directory)

        def run(lines):
            # tests/install/test_release.py runs the installation.
            lines = [line for line in lines if not line.startswith("uv tool install")]
            return repository.run_script("/bin/sh", "\n".join(lines), directory, variables)

        done = run(job.get("before_script", []) + job["script"])
        variables["CI_JOB_STATUS"] = "failed" if done.returncode else "success"
        log = done.stdout + run(job.get("after_script", [])).stdout
        summary = directory / "plan.md"
        return Job(done.returncode, log, summary.read_text() if summary.exists() else "")

    def _download(self, name, directory):
        for path in self.jobs[name].get("artifacts", {}).get("paths", ()):
            if (self._directories[name] / path).exists():
                shutil.copy(self._directories[name] / path, directory)

    def _variables(self, job, source, directory):
        variables = self._globals | {
            "HOME": str(directory / "missing"),
            "GIT_TEST_ASSUME_DIFFERENT_OWNER": "1",
            "CI_API_V4_URL": self._repository.api.url,
            "CI_COMMIT_SHA": self._commit,
            "CI_JOB_STAGE": job["stage"],
            "CI_MERGE_REQUEST_IID": "7",
            "CI_MERGE_REQUEST_PROJECT_ID": "20",
            "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": "main",
            "CI_PIPELINE_SOURCE": source,
            "CI_PROJECT_DIR": str(directory),
        }
        for name, value in job["variables"].items():
            variables[name] = Template(value).substitute(variables)
        if job.get("environment") == {"name": "terraform-comment", "action": "prepare"}:
            variables["KILOLOCK_COMMENT_TOKEN"] = TOKEN
        for name, token in job.get("id_tokens", {}).items():
            variables[name] = self._repository.issuer.sign(
                token["aud"],
                project_id="20",
                ref_path=self._ref,
                ref_protected="true",
                sha=self._commit,
                pipeline_source=source,
                user_login="ann",
                environment=job.get("environment"),
                job_id=directory.name,
            )
        return variables


def extended(jobs, name):
    """Return a job with all that it inherits."""
    job = jobs[name]
    base = extended(jobs, job["extends"]) if "extends" in job else {"variables": {}}
    return base | job | {"variables": base["variables"] | job.get("variables", {})}


def _starts(job, source, *, has_failed):
    """Ignore the branch in a rule, since a branch can edit it. The server must refuse that."""
    for rule in job.get("rules", ()):
        if source in re.findall(r'\$CI_PIPELINE_SOURCE == "(\w+)"', rule["if"]):
            return not has_failed or rule.get("when") == "always"
    return False
