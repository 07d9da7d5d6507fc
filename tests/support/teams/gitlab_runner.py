"""Run an example's gitlab.yml as GitLab would, in an image without bash, root or a home."""

import re
from string import Template

from tests.support.teams.pipelines import Repository, Run

_SOURCES = {"pull_request": "merge_request_event", "workflow_dispatch": "web"}
_STAGES = ["test", "deploy"]


class GitLab(Repository):
    # GitLab before 19.3 lacks CI_JOB_RETRY_COUNT.
    counts_retries = True
    # The kind of a merge request's pipeline.
    event_type = "detached"

    def run(self, event, commit, ref="refs/heads/main", request=None, **inputs):
        """Run the jobs of a pipeline. A rerun retries them all."""
        return _Pipeline(self, _SOURCES.get(event, event), commit, ref, request, inputs).start()


class _Pipeline:
    def __init__(self, repository, source, commit, ref, request, inputs):
        self._repository, self._ref, self._retries = repository, ref, -1
        workflow = repository.workflow("gitlab")
        declared = workflow.pop("variables", {})
        self._globals = {name: each["value"] for name, each in declared.items()}
        for name, value in inputs.items():
            assert f"KILOLOCK_{name.upper()}" in declared
            self._globals[f"KILOLOCK_{name.upper()}"] = "true" if value is True else value
        self._globals |= {
            "CI_API_V4_URL": repository.api.url,
            "CI_COMMIT_SHA": commit,
            "CI_MERGE_REQUEST_EVENT_TYPE": repository.event_type if request else "",
            "CI_PIPELINE_SOURCE": source,
            "CI_PROJECT_ID": "20",
        }
        if request:
            self._globals |= {
                "CI_MERGE_REQUEST_IID": str(request.number),
                "CI_MERGE_REQUEST_PROJECT_ID": "20",
                "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": request.base,
            }

        jobs = {name: extended(workflow, name) for name in workflow if not name.startswith(".")}
        self._jobs = {}
        for name, job in sorted(jobs.items(), key=lambda pair: _STAGES.index(pair[1]["stage"])):
            if rule := next(filter(self._matches, job["rules"]), None):
                self._jobs[name] = job | rule

    def start(self):
        self._retries += 1
        self._log, self._ids, failed, skipped = "", {}, set(), set()
        for name, job in self._jobs.items():
            earlier = self._earlier_jobs(job)
            if job.get("when") != "always" and (failed | skipped) & set(earlier):
                skipped.add(name)
                continue
            exit_code = self._job(name, job, job.get("dependencies", earlier))
            if exit_code and job.get("allow_failure") not in (True, {"exit_codes": exit_code}):
                failed.add(name)

        number = self._ids.get("terraform-plan") or self._ids.get("terraform-review")
        summary = self._repository.api.artifacts.get(number, {}).get("plan.md", b"").decode()
        return Run(int(bool(failed)), self._log, summary, number, self.start)

    def _matches(self, rule):
        """Ignore the branch in a rule, since a branch can edit it. The server must refuse that."""
        variables = self._globals | {"CI_COMMIT_BRANCH": "main"}
        python = rule["if"].replace("&&", "and").replace("||", "or")
        python = re.sub(r"\$(\w+)", lambda found: repr(variables[found[1]]), python)
        return eval(python)  # noqa: S307 - our own workflow

    def _earlier_jobs(self, job):
        """Return the jobs that a job waits for."""
        if "needs" not in job:
            stages = _STAGES[: _STAGES.index(job["stage"])]
            return [name for name, other in self._jobs.items() if other["stage"] in stages]
        needs = [{"job": each} if isinstance(each, str) else each for each in job["needs"]]
        assert all(each["job"] in self._jobs or each.get("optional") for each in needs)
        return [each["job"] for each in needs if each["job"] in self._jobs]

    def _job(self, name, job, dependencies):
        repository = self._repository
        directory, self._ids[name] = repository.new_directory(), next(repository.api.ids)
        if job["variables"].get("GIT_STRATEGY") != "empty":
            repository.check_out(self._globals["CI_COMMIT_SHA"], directory)
        for other in dependencies:
            for path, content in repository.api.artifacts.get(self._ids.get(other), {}).items():
                (directory / path).parent.mkdir(parents=True, exist_ok=True)
                (directory / path).write_bytes(content)
        variables = self._variables(name, job, directory)

        def run(lines):
            # tests/install/test_release.py runs the installation.
            lines = [line for line in lines if not line.startswith("uv tool install")]
            done = repository.run_script("/bin/sh", "\n".join(lines), directory, variables)
            self._log += done.stdout
            return done.returncode

        exit_code = run(job.get("before_script", []) + job["script"])
        variables["CI_JOB_STATUS"] = "failed" if exit_code else "success"
        run(job.get("after_script", []))  # its failure does not fail the job
        if "artifacts" in job and (not exit_code or job["artifacts"].get("when") == "always"):
            repository.api.artifacts[self._ids[name]] = _files(directory, job["artifacts"]["paths"])
        return exit_code

    def _variables(self, name, job, directory):
        repository = self._repository
        variables = self._globals | {
            "HOME": str(directory / "missing"),
            "GIT_TEST_ASSUME_DIFFERENT_OWNER": "1",
            "CI_JOB_ID": str(self._ids[name]),
            "CI_PROJECT_DIR": str(directory),
        }
        if repository.counts_retries:
            variables["CI_JOB_RETRY_COUNT"] = str(self._retries)
        for key, value in job["variables"].items():
            variables[key] = Template(value).substitute(variables)
        if job.get("environment") == {"name": "terraform-comment", "action": "prepare"}:
            reporter = {"actions": "read", "pull-requests": "write"}
            variables["KILOLOCK_COMMENT_TOKEN"] = repository.api.new_token(reporter)
        for key, token in job.get("id_tokens", {}).items():
            variables[key] = repository.issuer.sign(
                token["aud"],
                project_id="20",
                ref_path=self._ref,
                ref_protected="true",
                sha=variables["CI_COMMIT_SHA"],
                pipeline_source=variables["CI_PIPELINE_SOURCE"],
                user_login="ann",
                environment=job.get("environment"),
                job_id=variables["CI_JOB_ID"],
            )
        return variables


def extended(jobs, name):
    """Return a job with all that it inherits."""
    job = jobs[name]
    base = extended(jobs, job["extends"]) if "extends" in job else {"variables": {}}
    return base | job | {"variables": base["variables"] | job.get("variables", {})}


def _files(directory, paths):
    """Return the content of each file at or below the paths."""
    found = [each for path in paths for each in (directory / path, *(directory / path).rglob("*"))]
    return {str(each.relative_to(directory)): each.read_bytes() for each in found if each.is_file()}
