"""Engineers who each have a clone of one root module, and apply from their own branches."""

import re
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass

from tests.support.modules.scoped_plans import files_of, install_providers, kl, run, write_version
from tests.support.modules.terraform import Terraform, environment
from tests.support.processes.waiting import wait_for

APPLY = "apply -changed -auto-approve"
WARNING = "this plan may revert that change"
SKIP = f"{APPLY} -skip-reverts"
STOP = "this plan may undo the work of"
BASE_PLAN = "planning the base"
PAUSE = """provisioner "local-exec" {
  command = "while [ -e hold.log ]; do touch begun.log; sleep 0.1; done"
}"""

_AUTHOR = {"NAME": "t", "EMAIL": "t@example.com"}
# The helpers keep these files in each root module.
_IGNORED = ".terraform*\n.cache\ncli.tfrc\n*.log\n"
# An apply that waits in PAUSE would otherwise stop every other one with a provisioner.
_INDEPENDENT = 'independent_types = ["terraform_data"]\n'
_BACKEND = """terraform {{
  backend "http" {{
    address        = "{0}"
    lock_address   = "{0}"
    unlock_address = "{0}"
  }}
}}
"""


def shell(directory, script):
    """Run shell commands that must succeed, and return their output."""
    author = {
        f"GIT_{role}_{field}": value
        for role in ("AUTHOR", "COMMITTER")
        for field, value in _AUTHOR.items()
    }
    command = ["/bin/sh", "-ec", f'commit() {{ git add -A; git commit -qm "$@"; }}\n{script}']
    return subprocess.run(
        command, cwd=directory, env=environment(**author), check=True, stdout=subprocess.PIPE
    ).stdout.decode()


@dataclass(frozen=True)
class Engineer:
    """One clone."""

    terraform: Terraform

    @property
    def folder(self):
        return self.terraform.folder

    def kl(self, line, code=0):
        """Run kl, and return all that it prints."""
        done = run(self.terraform, line, code)
        return done.out + done.err

    @contextmanager
    def applying(self, line=APPLY, code=0):
        """Run an apply that waits in the provisioner of PAUSE, and let it end afterwards."""
        (self.folder / "hold.log").touch()
        with kl(self.terraform).running(*line.split()) as running:
            wait_for((self.folder / "begun.log").exists)
            yield
            (self.folder / "hold.log").unlink()
            assert running.finish().exit_code == code

    def follow(self, printed, work):
        """Run the commands that a stop has printed for some merged or abandoned work."""
        pattern = rf"(?m)^kl: only if .*{work}.* run: kl (.*)(?:\nkl: and then.*?: kl (.*))?"
        (lines,) = re.findall(pattern, printed)
        for line in filter(None, lines):
            self.kl(f"{line} -auto-approve")

    def shell(self, script):
        return shell(self.folder, script).strip()

    def edit(self, name, old, new):
        """Replace a text in a file. With an empty `old`, append to a file that may be new."""
        path = self.folder / name
        text = path.read_text() if path.exists() else ""
        old, new = (files_of(each, 1)["main.tf"] for each in (old, new))
        assert old in text
        path.write_text(text.replace(old, new) if old else f"{text}{new}\n")

    def commit(self, name, old, new):
        """Edit a file, and commit all files."""
        self.edit(name, old, new)
        self.shell("commit edit")


class Team:
    """The clones of a repository. `main` has the default branch, which plain Terraform applied."""

    def __init__(self, folder, backend, text, providers=(), services=(), *, caches_results=True):
        self._folder, self.backend = folder, backend
        self._providers, self._services = providers, services
        self.main = self._engineer("pipeline")
        self.main.terraform.write(_IGNORED, ".gitignore")
        self.main.terraform.write(_BACKEND.format(backend.address), "backend.tf")
        for service in services:
            service.configure(self.main.terraform)
        if PAUSE in text:  # the text may overwrite this file
            self.main.terraform.write(_INDEPENDENT, ".kl.toml")
        write_version(self.main.terraform, text, 1)
        self.main.terraform("init")
        self.main.terraform.apply()
        self.main.shell("git init -qb main; commit base")
        if caches_results:
            self.main.kl("plan -changed -refresh")

    def clone(self, actor, *, depth=None):
        """Return a new clone, on a branch with the actor's name."""
        engineer = self._engineer(actor)
        shallow = f"--depth {depth}" if depth else ""
        engineer.shell(
            f"git init -qb unborn; git remote add origin file://{self.main.folder}\n"
            f"git fetch -q {shallow} origin; git checkout -qb '{actor or 'job'}' origin/main"
        )
        engineer.terraform("init")
        return engineer

    def merge(self, engineer, *, squash=False):
        """Merge an engineer's branch into the default branch."""
        how = "--squash" if squash else "--no-ff --no-commit"
        self.main.shell(
            f"git fetch -q {engineer.folder}; git merge -q {how} FETCH_HEAD; commit merge"
        )

    def merge_amended(self, engineer, name):
        """Squash an applied branch with a further edit of a file, so that git cannot find it."""
        engineer.commit(name, "", "# reviewed")
        self.merge(engineer, squash=True)

    def assert_applied(self, *engineers):
        """Merge some branches, and assert that Terraform's plan of the merged code is empty."""
        for engineer in engineers:
            self.merge(engineer)
        assert "No changes" in self.main.terraform("plan")

    def has(self, text):
        """Return whether the state contains a text."""
        return text in self.backend.get().text

    def _engineer(self, actor):
        terraform = self._folder()
        if self._providers:
            install_providers(terraform, *self._providers)
        for service in self._services:
            service.configure(terraform, with_blocks=False)  # a clone gets them from git
        if actor:
            terraform.variables["KL_ACTOR"] = actor
        return Engineer(terraform)
