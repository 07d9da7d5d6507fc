"""The main loop of `-recursive`: start root modules, several at a time, until all have ended.

The loop knows nothing about dependencies. It offers each root that has no outcome to the caller's
`decide`, waits until a process ends, and offers the remaining roots again.
"""

from collections.abc import Callable, Mapping, Sequence

from pyengine.client.roots.outcome import Outcomes, RootOutcome, Status
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.jobs import Jobs, RootWork

# Returns the outcome of a root that needs no process, the work for one, or None if it must wait.
Decide = Callable[[DiscoveredRoot], RootOutcome | RootWork | None]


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
    """Fill `outcomes`, in the order in which the roots end.

    A root in `errors` fails with that message, without running. `on_end` is called after each
    outcome is stored, and may remove outcomes so that those roots run again.
    """

    def end(root: DiscoveredRoot, outcome: RootOutcome) -> None:
        outcomes[root] = outcome
        on_end(root)

    def start(root: DiscoveredRoot) -> None:
        error = errors.get(root)
        decision = RootOutcome(Status.FAILED, error) if error else decide(root)
        if isinstance(decision, RootOutcome):
            end(root, decision)
        elif decision is None:
            return  # its turn has not come
        elif jobs.is_interrupted or (fail_fast and _has_failed(roots, errors, outcomes)):
            cause = "kl was interrupted" if jobs.is_interrupted else "stopped by -fail-fast"
            end(root, RootOutcome(Status.NOT_RUN, cause))
        else:
            number = len(outcomes) + len(jobs.running) + 1
            jobs.start(root, f"{root.name} ({number} of {len(roots)})", decision)

    with jobs.handling_signals():
        while len(outcomes) < len(roots):
            for root in roots:
                if root not in outcomes and _has_room(root, jobs.running, most_jobs):
                    start(root)
            ended = jobs.wait() if jobs.running else []
            for root, outcome in ended:
                end(root, outcome)


def _has_failed(
    roots: Sequence[DiscoveredRoot], errors: Mapping[DiscoveredRoot, str], outcomes: Outcomes
) -> bool:
    """Return whether any root has failed or was stopped, or is certain to fail at its turn."""
    return any(root in errors for root in roots) or any(
        outcome.status.is_failure for outcome in outcomes.values()
    )


def _has_room(root: DiscoveredRoot, running: list[DiscoveredRoot], most_jobs: int) -> bool:
    """Return whether a job is free, and no root of the same directory is running.

    Such roots share the lock file, generated files and errored.tfstate. This test also keeps a
    running root from starting twice.
    """
    return len(running) < most_jobs and all(other.directory != root.directory for other in running)
