"""Run the root modules in dependency order, several at a time."""

from collections import deque
from collections.abc import Callable
from graphlib import TopologicalSorter

from cli.roots.finding.repository import Repository
from cli.roots.outcome import RootOutcome, Status
from cli.roots.root import DiscoveredRoot
from cli.roots.running.jobs import Jobs, Work

# Returns the outcome of a root that needs no process, or else the work for one.
Decide = Callable[[DiscoveredRoot], RootOutcome | Work]


def run_roots(
    repository: Repository,
    decide: Decide,
    outcomes: dict[DiscoveredRoot, RootOutcome],
    jobs: Jobs,
    *,
    most_jobs: int,
    fail_fast: bool,
) -> None:
    """Fill `outcomes`, in the order in which roots end."""
    # None stands for all roots whose order is known. The others wait for them.
    graph: dict[DiscoveredRoot | None, list[DiscoveredRoot | None]] = {
        root: [*repository.follows[root], *[None] * (root in repository.late)]
        for root in repository.roots
    }
    graph[None] = [root for root in repository.roots if root not in repository.late]
    sorter = TopologicalSorter(graph)
    sorter.prepare()
    ready: deque[tuple[DiscoveredRoot, Work]] = deque()
    has_failed = any(root in repository.errors for root in repository.roots)

    def end(root: DiscoveredRoot, outcome: RootOutcome) -> None:
        nonlocal has_failed
        outcomes[root] = outcome
        has_failed |= outcome.status is Status.FAILED
        sorter.done(root)

    with jobs.handling_signals():
        while sorter.is_active():
            found = sorter.get_ready()
            for root in found:
                if root is None:
                    sorter.done(None)
                    continue
                error = repository.errors.get(root)
                step = RootOutcome(Status.FAILED, error) if error else decide(root)
                if isinstance(step, RootOutcome):
                    end(root, step)
                else:
                    ready.append((root, step))
            is_stopped = jobs.is_interrupted or (fail_fast and has_failed)
            if ready and is_stopped:
                cause = "kl was interrupted" if jobs.is_interrupted else "stopped by -fail-fast"
                end(ready.popleft()[0], RootOutcome(Status.NOT_RUN, cause))
            elif len(jobs.running) < most_jobs and (job := _take_next(ready, jobs.running)):
                number = len(outcomes) + len(jobs.running) + 1
                jobs.start(job[0], f"{job[0].name} ({number} of {len(repository.roots)})", job[1])
            elif not found:
                for root, outcome in jobs.wait():
                    end(root, outcome)


def _take_next(
    ready: deque[tuple[DiscoveredRoot, Work]], running: list[DiscoveredRoot]
) -> tuple[DiscoveredRoot, Work] | None:
    """The states of one directory share its lock file, its generated files and errored.tfstate."""
    busy = {root.directory for root in running}
    found = next((job for job in ready if job[0].directory not in busy), None)
    if found:
        ready.remove(found)
    return found
