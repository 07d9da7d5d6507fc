"""The figures of this run that exceed their limits. conftest.py lists them at its end."""

import os
from dataclasses import dataclass

from cli.output import print_table


@dataclass(frozen=True)
class Miss:
    """A figure that exceeds its limit."""

    benchmark: str
    name: str
    figure: float
    limit: float


FOUND: list[Miss] = []


def check(name: str, figure: float, limit: float) -> None:
    """Record a miss of the running benchmark, which continues and prints its other figures."""
    if figure <= limit:
        return
    node_id = os.environ["PYTEST_CURRENT_TEST"].rpartition(" ")[0]
    FOUND.append(Miss(node_id.rpartition("/")[2], name, figure, limit))


def show(*, is_complete: bool) -> None:
    """Print the misses, or say that there are none."""
    print("\n## Misses")
    if not is_complete:
        print("A benchmark failed or was interrupted, so some limits were not checked.")
    if FOUND:
        rows = [(miss.benchmark, miss.name, f"{miss.figure:.3f}", miss.limit) for miss in FOUND]
        print_table(("benchmark", "name", "figure", "limit"), rows)
    elif is_complete:
        print("None: every figure is within its limit.")
