"""Run the steps of examples/atlantis in checkouts, and with variables, like those of Atlantis."""

import os
import subprocess
from pathlib import Path

import yaml

from tests.support.processes.forking import KL

EXAMPLE = Path(__file__).parents[3] / "examples/atlantis"
_WORKFLOW = yaml.safe_load((EXAMPLE / "repos.yaml").read_text())["workflows"]["kilolock"]


def _run(engineer, command, variables):
    environment = engineer.terraform.environment() | variables
    directories = [Path(KL).parent, Path(engineer.terraform.program[0]).parent, environment["PATH"]]
    environment["PATH"] = os.pathsep.join(map(str, directories))
    return subprocess.run(
        ["/bin/sh", "-c", command], cwd=engineer.folder, env=environment, check=False, text=True,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
    )  # fmt: skip


def apply_merged(team, code=0, arguments=""):
    """Run the job of the default branch, and return its output."""
    variables = {"CI": "true", "KL_IAC_BIN": team.main.terraform.program[0]}
    done = _run(team.main, f"'{EXAMPLE}/apply-merged.sh' {arguments}", variables)
    assert done.returncode == code, done.stdout
    return done.stdout


class Pull:
    """A pull request with one edit, and its clone on the server."""

    def __init__(self, team, number, *edit, depth=None):
        self._team, self.clone = team, team.clone("", depth=depth)
        self.clone.shell("git checkout -qb topic")
        self.clone.commit(*edit)
        self.plan_file = self.clone.folder / "default.tfplan"
        self.variables = {
            "PULL_NUM": str(number),
            "PULL_URL": f"https://git.example.com/acme/app/pulls/{number}",
            "HEAD_BRANCH_NAME": f"topic-{number}",
            "BASE_BRANCH_NAME": "main",
            "USER_NAME": "carol",
            "WORKSPACE": "default",
            "COMMENT_ARGS": "",
            "PLANFILE": str(self.plan_file),
            "ATLANTIS_TERRAFORM_DISTRIBUTION": Path(self.clone.terraform.program[0]).name,
            "ATLANTIS_TERRAFORM_VERSION": "1.0.0",
        }

    def plan(self, code=0, **variables):
        """Merge the branch into a local main, as the merge strategy does, and plan."""
        self.clone.shell(
            "git fetch -q origin; git checkout -qB main origin/main\n"
            "git merge -q --no-ff -m atlantis-merge topic"
        )
        return self._run_steps("plan", code, variables)

    def apply(self, code=0, **variables):
        return self._run_steps("apply", code, variables)

    def deliver(self):
        return self.plan() + self.apply()

    def merge(self):
        self._team.merge(self.clone, squash=True)

    def _run_steps(self, stage, code, given):
        variables, printed = self.variables | given, ""
        for step in _WORKFLOW[stage]["steps"]:
            match step:
                case "init":
                    continue  # the clone is initialized
                case {"env": {"name": name, "command": command}}:
                    done = _run(self.clone, command, variables)
                    variables[name] = done.stdout.removesuffix("\n")
                case {"run": {"command": command}} | {"run": command}:
                    done = _run(self.clone, command, variables)
                    printed += done.stdout
                case _:
                    raise ValueError(step)
            if done.returncode:
                break
        assert done.returncode == code, printed
        return printed
