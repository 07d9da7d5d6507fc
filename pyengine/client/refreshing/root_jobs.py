"""Refresh each root module for `kl refresh -recursive`.

This uses the same scheduler and child processes as a plan, but no root waits for the roots that it
reads. Each root is initialized first, because the refresh needs its providers and modules.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from pyengine.client.refreshing.one_root import refresh_root_module
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.servers import StateHead
from pyengine.client.roots.outcome import RootOutcome, Status
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.jobs import Jobs, RootWork
from pyengine.client.roots.running.opening import open_root
from pyengine.client.roots.running.scheduler import run_roots
from pyengine.refresh.result import Options, Result

_ENDINGS: Final = {"cancelled": "was cancelled", "superseded": "was superseded"}


def find_encrypted(repository: Repository) -> list[DiscoveredRoot]:
    """Return the roots whose stored state is encrypted, so that kl cannot read its objects."""
    # A state with an unconfirmed deletion has no digest either, but its outputs can be read.
    wanted = [
        (root, root.address)
        for root, head in repository.heads.items()
        if root.address and head.version_no and head.digest is None
    ]
    heads = repository.servers.heads(wanted, outputs=True)
    return [
        root
        for (root, _), head in zip(wanted, heads, strict=True)
        if isinstance(head, StateHead) and head.version_no and head.outputs is None
    ]


def refresh_roots(
    repository: Repository,
    jobs: Jobs,
    options: Options,
    search_path: Sequence[Path],
    most_jobs: int,
    mirrored: Mapping[DiscoveredRoot, Callable[[Options, Sequence[Path]], Result]],
    encrypted: Collection[DiscoveredRoot],
) -> dict[DiscoveredRoot, Result | str]:
    """Return the result or the error message of each root, except those without a state yet.

    `mirrored` has the roots with another backend, each with the function that refreshes it. The
    `encrypted` roots are left out, and not even initialized, which would take their keys.
    """
    roots = [*repository.roots, *mirrored]
    outcomes: dict[DiscoveredRoot, RootOutcome] = {}
    # Each process changes into its root's directory.
    absolute_paths = [path.absolute() for path in search_path]

    def refresh(root: DiscoveredRoot) -> RootOutcome:
        if root in mirrored:
            result = mirrored[root](options, absolute_paths)
        else:
            open_root(root, repository)
            result = refresh_root_module(
                repository.invocation,
                root.directory,
                repository.flags_of(root),
                options,
                given=repository.servers.options,
                search_path=absolute_paths,
            )
        repository.reporter.notice(f"the refresh {_ENDINGS.get(result.status, result.status)}")
        status = Status.FAILED if result.has_failed else Status.UNCHANGED
        return RootOutcome(status, refreshed=result)

    def decide(root: DiscoveredRoot) -> RootOutcome | RootWork:
        if root in encrypted:
            return RootOutcome(Status.SKIPPED)
        if root not in mirrored and not repository.heads[root].version_no:
            repository.reporter.notice(f"{root.name} has no state yet")
            return RootOutcome(Status.SKIPPED)
        return lambda: refresh(root)

    run_roots(
        roots,
        repository.errors,
        decide,
        outcomes,
        jobs,
        most_jobs=most_jobs,
        fail_fast=options.fail_fast,
    )
    return {
        root: outcomes[root].refreshed or outcomes[root].detail
        for root in roots
        if outcomes[root].status is not Status.SKIPPED
    }
