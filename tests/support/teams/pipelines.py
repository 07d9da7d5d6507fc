"""What the runners of the workflows in examples share: a repository, and a shell."""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count
from pathlib import Path

import yaml

from tests.support.modules.terraform import environment
from tests.support.project.pages import ROOT


@dataclass(frozen=True)
class Job:
    exit_code: int
    log: str
    summary: str
    approve: Callable[[], "Job"] | None = None  # runs the job that waits for an approval


class Repository:
    """A git repository whose jobs get identity tokens from `issuer`, and comment through `api`."""

    # The directory of the workflows.
    examples = ROOT / "examples/ci"

    def __init__(self, parent, server_url, issuer, state, api):
        self._parent, self._url, self._runs = parent, server_url, count(1)
        self.issuer, self.api = issuer, api
        self.variables = {}  # of every job
        self.origin = parent / "origin"
        self.origin.mkdir(parents=True)
        # Programs in this directory replace the real ones in every job.
        self.stubs = parent / "stubs"
        self.stubs.mkdir()
        self._git("init", "--initial-branch=main")
        address = f"{server_url}/v1/states/{state}"
        lines = "".join(f'{kind}address = "{address}"\n' for kind in ("", "lock_", "unlock_"))
        (self.origin / "backend.tf").write_text(f'terraform {{\nbackend "http" {{\n{lines}}}\n}}')

    def commit(self, text, file="main.tf"):
        (self.origin / file).parent.mkdir(exist_ok=True)
        (self.origin / file).write_text(text)
        self._git("add", ".")
        self._git("-c", "user.name=ci", "-c", "user.email=ci@example.com", "commit", "-m", "Change")
        self.api.head = self._git("rev-parse", "HEAD")
        return self.api.head

    def stub(self, name, script):
        (self.stubs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.stubs / name).chmod(0o755)

    def workflow(self, name):
        text = (self.examples / f"{name}.yml").read_text()
        return yaml.safe_load(text.replace("https://kilolock.example.com", self._url))

    def new_directory(self):
        directory = self._parent / str(next(self._runs))
        directory.mkdir()
        return directory

    def check_out(self, commit, directory):
        # A job may pretend that another user owns its checkout. That must not affect the origin.
        serve = "remote.origin.uploadpack=env -u GIT_TEST_ASSUME_DIFFERENT_OWNER git-upload-pack"
        self._git("clone", "--quiet", "--config", serve, ".", directory)
        self._git("-C", directory, "checkout", "--quiet", commit)

    def run_script(self, shell, script, directory, variables):
        path = f"{self.stubs}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        return subprocess.run(
            [shell, "-ec", script],
            cwd=directory,
            env={"PATH": path, "CHECKPOINT_DISABLE": "1"} | self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=300,
        )

    def _git(self, *words):
        command, env = ["git", *words], environment(GIT_CONFIG_GLOBAL=os.devnull)
        return subprocess.check_output(command, cwd=self.origin, env=env, text=True).strip()
