"""kl beside Terraform, with a cloud that takes 100 ms for each response.

kl quiets the providers' logs, and lets Go collect garbage less often. Plain Terraform gains as much
from those variables, so each job also runs in a *tuned* Terraform that has them.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import httpx

from cli.output import print_table
from pyengine.provider.go_programs import with_defaults
from tests.support.modules.scoped_plans import kl
from tests.support.modules.terraform import Terraform
from tests.support.network.links import Link, running_link
from tests.support.processes.costs import Spent, in_turns, spend

LATENCY: Final = 0.1
_PROVIDERS: Final = ("aws", "helm", "kubernetes", "random", "restapi", "vault")


def tuning() -> dict[str, str]:
    """Return the variables that kl gives Terraform on this machine."""
    return with_defaults({}, _PROVIDERS)


@contextmanager
def link_to(url: str) -> Iterator[Link]:
    """Run a proxy for a mock cloud. It has no latency until the setup is done."""
    with (
        httpx.Client(base_url=url, timeout=600, trust_env=False) as client,
        running_link(client) as link,
    ):
        yield link


class Comparison:
    """The tables of some jobs."""

    def __init__(self, title: str) -> None:
        self._title = title
        self._jobs: dict[str, tuple[Spent, Spent, Spent]] = {}

    def add(self, job: str, ours: Spent, plain: Spent, tuned: Spent) -> None:
        self._jobs[job] = (ours, plain, tuned)

    def show(self) -> None:
        """Print a table for each measure."""
        programs = ("kl", "Terraform", "tuned")
        for field, unit in (("cpu", "CPU s"), ("wall", f"wall s at {LATENCY * 1000:.0f} ms")):
            rows = []
            for job, samples in self._jobs.items():
                ours, plain, tuned = (getattr(each, field) for each in samples)
                numbers = (ours, plain, tuned, ours / plain, ours / tuned)
                rows.append((job, *(f"{number:.2f}" for number in numbers)))
            ratios = ("kl / Terraform", "kl / tuned")
            print_table((f"{self._title}: {unit}", *programs, *ratios), rows)
        rows = [
            (job, *(f"{each.requests:,.0f}" for each in samples))
            for job, samples in self._jobs.items()
        ]
        print_table((f"{self._title}: requests", *programs), rows)


class RootComparison(Comparison):
    """Measures jobs in one root module, whose providers connect through `link`."""

    def __init__(self, title: str, terraform: Terraform, link: Link) -> None:
        super().__init__(title)
        self._terraform, self._link = terraform, link
        link.latency = LATENCY

    def measure(
        self,
        ours: str,
        theirs: str,
        prepare: Callable[[], object] = lambda: None,
        *,
        job: str = "",
        runs: int = 3,
    ) -> None:
        """Add the medians of two shell commands, each run after `prepare`.

        "$0" is kl in the first command, and Terraform in the second.
        """
        plain = self._terraform
        tuned = replace(plain, variables=plain.variables | tuning())

        def run(program: Terraform, script: str) -> Spent:
            prepare()
            shell = replace(program, program=("sh", "-ec"), timeout=plain.timeout)
            return spend(lambda: len(self._link.requests), shell, script, *program.program)

        commands = {
            "kl": lambda: run(kl(plain), ours),
            "plain": lambda: run(plain, theirs),
            "tuned": lambda: run(tuned, theirs),
        }
        self.add(job or ours.replace("$0", "kl"), *in_turns(commands, runs).values())
