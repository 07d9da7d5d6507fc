"""What the runners of the workflows in examples share: a repository, pull requests, and a shell.

Tests name events and inputs as GitHub does. Nothing starts by itself, so a run is late or
cancelled if the test starts it later or never.
"""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import yaml

from tests.support.modules.scoped_plans import install_providers
from tests.support.modules.terraform import Terraform, environment, programs
from tests.support.network.comment_api import PullRequest
from tests.support.processes.forking import KL, forked
from tests.support.project.pages import ROOT


@dataclass(frozen=True)
class Run:
    """The result of all jobs of a workflow run or a pipeline."""

    exit_code: int  # 0 if the platform shows it as successful
    log: str
    summary: str
    # The number under which it has stored its plan, even a failed one.
    number: int | None
    rerun: Callable[[], "Run"]


def offered_review(text):
    """Return the number that a comment or a summary tells its reader to apply, or None."""
    found = re.search(r"with the review (\d+)", text)
    return found and found[1]


class Repository:
    """A git repository whose jobs get identity tokens from `issuer`, and comment through `api`."""

    # The directory of the workflows.
    examples = ROOT / "examples/ci"

    def __init__(self, parent, server_url, issuer, state, api):
        self._parent, self._url, self._runs = parent, server_url, count(1)
        self.issuer, self.api, self.state = issuer, api, state
        self.variables = {}  # of every job
        # What the user has replaced in the copy of the workflow.
        self.workflow_edits = {"https://kilolock.example.com": server_url}
        self.origin = parent / "origin"
        self.origin.mkdir(parents=True)
        # Programs in this directory replace the real ones in every job.
        self.stubs = parent / "stubs"
        self.stubs.mkdir()
        self.stub("sleep", "")  # the workflows pause between their retries
        self.git("init", "--initial-branch=main")
        (self.origin / "backend.tf").write_text(self.backend())

    def backend(self, suffix=""):
        """Return a backend block for the repository's state, or for another one beside it."""
        address = f"{self._url}/v1/states/{self.state}{suffix}"
        lines = "".join(f'{kind}address = "{address}"\n' for kind in ("", "lock_", "unlock_"))
        return f'terraform {{\nbackend "http" {{\n{lines}}}\n}}'

    def commit(self, text, file="main.tf"):
        """Commit directly to main."""
        return self.commit_files({file: text})

    def commit_files(self, files):
        for name, text in files.items():
            (self.origin / name).parent.mkdir(exist_ok=True)
            (self.origin / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "--allow-empty", "-m", f"Change {next(self.api.ids)}")
        return self.git("rev-parse", "HEAD")

    def open(self, files, base="main"):
        """Open a pull request, without starting its run."""
        request = PullRequest(next(self.api.ids), base)
        self.api.pull_requests[request.number] = request
        self.git("branch", f"topic-{request.number}", base)
        self.push(request, files)
        return request

    def push(self, request, files):
        self.git("checkout", "--quiet", f"topic-{request.number}")
        request.head = self.commit_files(files)
        self.git("checkout", "--quiet", "main")

    def plan(self, request, commit=None):
        """Start the run of a pull request's newest commit, or of an earlier one."""
        ref = f"refs/pull/{request.number}/merge"
        return self.run("pull_request", commit or request.head, ref, request)

    def propose(self, files, base="main"):
        """Open a pull request, and let it get its comment."""
        request = self.open(files, base)
        run = self.plan(request)
        assert run.exit_code == 0, run.log
        return request

    def merge(self, request, how="squash"):
        """Merge a pull request without starting the run, and return the new commit."""
        self.git("checkout", "--quiet", request.base)
        before = self.git("rev-parse", "HEAD")
        if how == "squash":
            self.git("merge", "--quiet", "--squash", request.head)
            self.commit_files({})
        elif how == "rebase":
            self.git("cherry-pick", "--keep-redundant-commits", f"HEAD..{request.head}")
        else:
            self.git("merge", "--no-ff", "-m", "Merge", request.head)
        request.commits = self.git("rev-list", f"{before}..HEAD").split()
        request.merged_at = self.api.now()
        merged = self.git("rev-parse", "HEAD")
        self.git("checkout", "--quiet", "main")
        return merged

    def land(self, request, how="squash"):
        """Merge a pull request, and return the run of that merge."""
        return self.run("push", self.merge(request, how))

    def by_hand(self, **inputs):
        return self.run("workflow_dispatch", self.git("rev-parse", "main"), **inputs)

    def apply_offer(self, text, **inputs):
        """Take the step that a comment or a summary offers."""
        assert offered_review(text), text
        return self.by_hand(review=offered_review(text), **inputs)

    def run(self, event, commit, ref="refs/heads/main", request=None, **inputs):
        raise NotImplementedError

    def use_providers(self, *names):
        """Let the jobs find real providers."""
        tools = Terraform(self.new_directory(), programs()["terraform"])
        install_providers(tools, *names)
        self.variables["TF_CLI_CONFIG_FILE"] = str(tools.folder / "cli.tfrc")

    def fork_kl(self):
        """Start the real kl from the fork server, which saves each job its imports."""
        self.stub("kl", f'exec {shlex.join(forked([KL], os.environ))} "$@"')

    def stub(self, name, script):
        (self.stubs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.stubs / name).chmod(0o755)

    def workflow(self, name):
        text = (self.examples / f"{name}.yml").read_text()
        for old, new in self.workflow_edits.items():
            assert old in text
            text = text.replace(old, new)
        return yaml.safe_load(text)

    def new_directory(self):
        directory = self._parent / str(next(self._runs))
        directory.mkdir()
        return directory

    def check_out(self, commit, directory):
        # A job may pretend that another user owns its checkout. That must not affect the origin.
        serve = "remote.origin.uploadpack=env -u GIT_TEST_ASSUME_DIFFERENT_OWNER git-upload-pack"
        self.git("clone", "--quiet", "--config", serve, ".", directory)
        self.git("-C", directory, "checkout", "--quiet", commit)

    def run_script(self, shell, script, directory, variables):
        path = f"{self.stubs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        return subprocess.run(
            # Tests that were started in the background ignore SIGINT, but a job does not.
            ["/usr/bin/env", "--default-signal=INT", shell, "-ec", script],
            cwd=directory,
            env={"PATH": path, "CHECKPOINT_DISABLE": "1"} | self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=300,
        )

    def git(self, *words):
        command = ["git", "-c", "user.name=ci", "-c", "user.email=ci@example.com", *words]
        env = environment(GIT_CONFIG_GLOBAL=os.devnull)
        return subprocess.check_output(command, cwd=self.origin, env=env, text=True).strip()
