"""A repository with several root modules, for `-recursive`."""

import json
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

from tests.support.modules.scoped_plans import files_of
from tests.support.modules.terraform import Done, Terraform, programs
from tests.support.processes.forking import KL

_READ = re.compile(r"\bREAD\(([\w/-]+)\)")


@dataclass(frozen=True)
class Result(Done):
    """A finished `kl` command, with the Terraform commands that it ran."""

    # The commands of Terraform, such as "plan", by the directory that kl ran them in.
    runs: dict[str, list[str]]

    @property
    def table(self):
        """Return the result and the details of each root in the final table."""
        _, found, rest = self.out.rpartition("\nROOT ")
        rows = rest.split("\n\n")[0].splitlines()[1:] if found else []
        return {name: tuple(cells) for name, *cells in (re.split(r"  +", row) for row in rows)}

    @property
    def results(self):
        return {name: cells[0] for name, cells in self.table.items()}

    @property
    def planned(self):
        """Return the directories in which Terraform has run."""
        return set(self.runs)


class Monorepo:
    """The state of a root has its path as its name, below a prefix of this repository."""

    def __init__(self, terraform: Terraform, url: str, prefix: str):
        self.terraform, self.url, self.prefix = terraform, url, prefix
        self.top = terraform.folder / "repository"
        (self.top / ".git").mkdir(parents=True, exist_ok=True)
        self._log = terraform.folder / "runs.log"
        self._binary = terraform.folder / Path(terraform.program[0]).name
        self._binary.write_text(
            f'#!/bin/sh\necho "$(pwd -P) $*" >>{self._log}\n'
            f'exec {shlex.join(terraform.program)} "$@"\n'
        )
        self._binary.chmod(0o755)

    def address(self, name):
        return f"{self.url}/v1/states/{self.prefix}/{name}"

    def write(self, name, text):
        """Write a file. `R "a"` and `T.a` are as in `files_of`.

        READ(net) declares the remote state of the root `net`, and `O.net` is its outputs.
        """
        text = _READ.sub(
            lambda read: (
                f'data "terraform_remote_state" "{read[1].replace("/", "_")}" {{\n'
                f'  backend = "http"\n  config = {{ address = "{self.address(read[1])}" }}\n}}'
            ),
            text,
        )
        text = re.sub(r"\bO\.(\w+)", r"data.terraform_remote_state.\1.outputs", text)
        path = self.top / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(files_of(text.replace("STATES/", self.address("")), 1)["main.tf"] + "\n")

    def root(self, name, text="", address=None):
        address = address or self.address(name)
        lines = "".join(f'    {kind}address = "{address}"\n' for kind in ("", "lock_", "unlock_"))
        self.write(f"{name}/backend.tf", f'terraform {{\n  backend "http" {{\n{lines}  }}\n}}')
        self.write(f"{name}/main.tf", text)

    def edit(self, name, old, new):
        path = self.top / name
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    def clean(self):
        """Leave what a fresh checkout has."""
        for path in list(self.top.rglob(".terraform")):
            shutil.rmtree(path)

    def client(self, **variables):
        """Return kl without the log of Terraform's runs."""
        given = self.terraform.variables | {"KL_IAC_BIN": self.terraform.program[0]} | variables
        return replace(self.terraform, program=(KL, f"-chdir={self.top}"), variables=given)

    def kl(self, line, code=0, answers=None, **variables):
        """Run kl at the top, and check its exit code."""
        client = self.client(KL_IAC_BIN=str(self._binary), **variables)
        if answers is not None:
            script = f'printf %s {shlex.quote(answers)} | "$@"'
            client = replace(client, program=("sh", "-c", script, "sh", *client.program))
        self._log.write_text("")
        done = client.attempt(*shlex.split(line))
        assert done.exit_code == code, f"kl {line}\n{done.out}{done.err}"
        assert "Traceback" not in done.out + done.err, done.out + done.err
        runs = {}
        for directory, *words in map(str.split, self._log.read_text().splitlines()):
            if (command := next(w for w in words if not w.startswith("-"))) != "version":
                runs.setdefault(str(Path(directory).relative_to(self.top)), []).append(command)
        return Result(done.exit_code, done.out, done.err, runs)

    def kl_in(self, name, line, code=0):
        """Run kl in one root, and check its exit code."""
        client = replace(self.client(), program=(KL, f"-chdir={self.top / name}"))
        done = client.attempt(*shlex.split(line))
        assert done.exit_code == code, f"kl {line}\n{done.out}{done.err}"
        return done

    def plan(self, flags="", code=0, **variables):
        return self.kl(f"plan -recursive -changed {flags}", code, **variables)

    def apply(self, flags="", code=0, **variables):
        return self.kl(f"apply -recursive -changed -auto-approve {flags}", code, **variables)

    def settle(self):
        """Apply all roots, and let them plan empty."""
        self.apply()
        assert self.plan().table == {}

    def listed(self, flags="", code=0, **variables):
        done = self.kl(f"plan -recursive -list -json {flags}", code, **variables)
        assert not done.runs
        return {row["name"]: row for row in json.loads(done.out)}

    def plain(self, name, *words):
        """Run Terraform itself in a root that is initialized."""
        return self.terraform(f"-chdir={self.top / name}", *words)


def git_module(repository, text):
    """Commit a module to the branch main of a repository beside this one. Return its call."""
    source = repository.terraform.folder / "library"
    repository.write("../library/main.tf", text)
    git = "git -c user.name=t -c user.email=t@example.com"
    script = f"git init -qb main; git add . && {git} commit -qm Release"
    subprocess.run(["/bin/sh", "-c", script], cwd=source, check=True, capture_output=True)
    return f'module "m" {{ source = "git::file://{source}?ref=main" }}'


def summarized(path):
    """Return the action of each address in a summary, by root."""
    return {
        section.split("`")[1]: {
            address: action
            for action, address in re.findall(r"(?m)^\| ([\w ]+) \| `(.+?)` \|", section)
        }
        for section in path.read_text().split("\n#### ")[1:]
    }


def with_a_replaced_network(directory, url, prefix):
    """Return the repository of the manual's example: one edit, one reader, one unrelated root."""
    terraform = Terraform(directory.resolve() / "work", programs()["terraform"])
    repository = Monorepo(terraform, url, prefix)
    repository.root("network", 'R "a" { triggers_replace = 1 }\noutput "id" { value = T.a.id }')
    repository.root("database", 'READ(network)\nR "a" { input = O.network.id }')
    repository.root("dns", 'R "a" {}')
    repository.settle()
    repository.edit("network/main.tf", "= 1", "= 2")
    return repository
