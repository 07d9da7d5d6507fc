"""Run the root modules of a repository, several at a time."""

from collections.abc import Callable, Mapping, Sequence

from cli.roots.outcome import Outcomes, RootOutcome, Status
from cli.roots.root import DiscoveredRoot
from cli.roots.running.jobs import Jobs, Work

# Returns the outcome of a root that needs no process, the work for one, or None if it must wait.
Decide = Callable[[DiscoveredRoot], RootOutcome | Work | None]


def run_roots(
    roots: Sequence[DiscoveredRoot],
    errors: Mapping[DiscoveredRoot, str],
    decide: Decide,
    outcomes: dict[DiscoveredRoot, RootOutcome],
    jobs: Jobs,
    *,
    most_jobs: int,
    fail_fast: bool,
    on_end: Callable[[DiscoveredRoot], None] = lambda _: None,
) -> None:
    """Fill `outcomes`, in the order in which roots end. on_end: may remove one to run it again.

    errors: why a root fails without running.
    """

    def end(root: DiscoveredRoot, outcome: RootOutcome) -> None:
        outcomes[root] = outcome
        on_end(root)

    def start(root: DiscoveredRoot) -> None:
        error = errors.get(root)
        step = RootOutcome(Status.FAILED, error) if error else decide(root)
        if isinstance(step, RootOutcome):
            end(root, step)
        elif step and (jobs.is_interrupted or (fail_fast and _has_failed(roots, errors, outcomes))):
            cause = "kl was interrupted" if jobs.is_interrupted else "stopped by -fail-fast"
            end(root, RootOutcome(Status.NOT_RUN, cause))
        elif step:
            number = len(outcomes) + len(jobs.running) + 1
            jobs.start(root, f"{root.name} ({number} of {len(roots)})", step)

    with jobs.handling_signals():
        while len(outcomes) < len(roots):
            for root in roots:
                if root not in outcomes and _has_room(root, jobs.running, most_jobs):
                    start(root)
            for root, outcome in jobs.wait() if jobs.running else ():
                end(root, outcome)


def _has_failed(
    roots: Sequence[DiscoveredRoot], errors: Mapping[DiscoveredRoot, str], outcomes: Outcomes
) -> bool:
    return any(root in errors for root in roots) or any(
        outcome.status.is_failure for outcome in outcomes.values()
    )


def _has_room(root: DiscoveredRoot, running: list[DiscoveredRoot], most_jobs: int) -> bool:
    """The states of one directory share its lock file, its generated files and errored.tfstate."""
    return len(running) < most_jobs and all(each.directory != root.directory for each in running)
