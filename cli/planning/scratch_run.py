"""Run `terraform plan` for a cut configuration, in a scratch folder over a slice of the state."""

import subprocess
from collections.abc import Sequence
from typing import Final, TypeVar

import msgspec

from cli.configuration.cut import Cut
from cli.configuration.graph import Node
from cli.configuration.scratch import bring_back, write_scratch
from cli.planning.project import Project
from pyengine.errors import KilolockError

T = TypeVar("T")

# Exit codes of `terraform plan -detailed-exitcode`.
_NO_CHANGES: Final = 0
CHANGES: Final = 2


class PlanFailedError(Exception):
    """Terraform could not plan."""

    def __init__(self, code: int, output: bytes) -> None:
        super().__init__(output)
        self.code, self.output = code, output


class Scratch:
    """A folder with a cut configuration, and the slice of the state that goes with it."""

    def __init__(
        self,
        project: Project,
        chosen: Cut,
        flags: Sequence[str],
        held: frozenset[Node] = frozenset(),
    ) -> None:
        """Make both. flags: for Terraform. held: neighbours that must not change."""
        self._project, self._flags = project, flags
        self.run = project.new_run(chosen.writes, chosen.reads, chosen.seen)
        self.root = write_scratch(
            project.configuration,
            chosen,
            held & chosen.keep,
            self.run.folder / "root",
            project.record(self.run),
            " ".join(flags),
        )

    def plan(self) -> tuple[bytes, bool]:
        """Run `terraform plan`. Return what it printed, and whether there are changes."""
        printed = self.run.folder / "output"
        words = ["plan", f"-out={self.run.plan}", "-input=false", "-detailed-exitcode"]
        # Not a pipe: if kl is killed, Terraform must still be able to free its lock.
        with printed.open("wb") as file:
            code = self._project.run_in(
                self.run, self.root, [*words, *self._flags], stdout=file, stderr=subprocess.STDOUT
            )
        output = printed.read_bytes()
        if code not in (_NO_CHANGES, CHANGES):
            raise PlanFailedError(code, output)
        bring_back(self.root, self._project.program.folder)
        return output, code == CHANGES

    def read_plan(self, type_: type[T]) -> T:
        """Return the plan, or a part of it, as `terraform show -json` describes it."""
        program, shown = self._project.program, self.run.folder / "plan.json"
        # OpenTofu reads the configuration once more, and Terraform refuses variables here.
        variables = [flag for flag in self._flags if program.is_tofu and flag.startswith("-var")]
        words = ["show", "-json", *variables, str(self.run.plan)]
        with shown.open("wb") as file:
            code = self._project.run_in(self.run, self.root, words, stdout=file)
        if code:
            raise KilolockError("terraform_failed", f"{program.name} cannot read its own plan")
        plan = msgspec.json.decode(shown.read_bytes(), type=type_)
        shown.unlink()
        return plan
