"""kl refresh -recursive: refresh each selected root module in a process of its own."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from pyengine.client.refreshing.mirrored import MirroredRoots
from pyengine.client.refreshing.root_jobs import find_encrypted, refresh_roots
from pyengine.client.refreshing.summary import (
    RefreshOutcome,
    RefreshSummary,
    RefreshTarget,
    summarize,
)
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.discovering.selection import describe_uncovered
from pyengine.client.roots.root import DiscoveredRoot
from pyengine.client.roots.running.jobs import Jobs
from pyengine.errors import KilolockError
from pyengine.refresh.result import Options, Result


def refresh_every_root(
    repository: Repository,
    mirrored: MirroredRoots,
    options: Options,
    search_path: Sequence[Path],
    jobs: int,
) -> dict[DiscoveredRoot, Result | str]:
    """Return the result of each root, or an error message if its refresh could not run."""
    encrypted = find_encrypted(repository)
    uncovered = mirrored.uncovered | {root.name: "its state is encrypted" for root in encrypted}
    warnings = [*describe_uncovered(uncovered), *repository.warnings]
    if not repository.roots and not mirrored.states:
        raise KilolockError(
            "invalid_request",
            f"no root module below {repository.top} has a Kilolock backend or a mirrored state;"
            f" {'; '.join(warnings)}; to import states, run kl mirror",
        )
    refreshes = {root: partial(mirrored.refresh, root) for root in mirrored.states}
    # Standard output may be JSON.
    processes = Jobs(repository.invocation, repository.reporter.error_output)
    found = refresh_roots(repository, processes, options, search_path, jobs, refreshes, encrypted)
    for warning in warnings:
        repository.reporter.notice(warning)
    return found


def summarize_root(
    repository: Repository, mirrored: MirroredRoots, root: DiscoveredRoot, result: Result | str
) -> RefreshOutcome:
    """Return a root's row of the report."""
    if root in mirrored.states:
        target = RefreshTarget(mirrored.use, mirrored.states[root].name)
    elif root.address and root in repository.heads:
        settings = repository.servers.settings(root)
        if isinstance(result, str):  # the server may be unreachable, so do not wait again
            settings = replace(settings, retry_max=0)
        address = root.address
        use = partial(repository.invocation.connections.use_server, settings)
        target = RefreshTarget(use, address.state, address.slice, address.server)
    else:
        return RefreshOutcome(RefreshSummary(str(root.address or root.name), error=str(result)))

    # Even after an error, `summarize` queries the drift that earlier refreshes found.
    summary = target.use(lambda client: summarize(client, result, target.state, target.slice))
    summary.state = str(root.address or target.state)
    return RefreshOutcome.of(summary, target, result)
