"""Record on the server which root modules an apply has not finished, and why.

The main process does this at the end of `kl apply -recursive`, so that the history also shows the
roots that failed, were stopped, are incomplete or were not run. An applied or unchanged root has
recorded its own run. A *skipped* root, for which kl knew without Terraform that there is nothing to
do, has no record and costs no request.
"""

from dataclasses import replace
from typing import Final

from pyengine._workflows import git
from pyengine._workflows.applying import failures
from pyengine._workflows.invocation import STOPPED, Failure
from pyengine._workflows.roots.discovering.repository import Repository
from pyengine._workflows.roots.outcome import Outcomes
from pyengine._workflows.text import shorten
from pyengine.errors import KilolockError

# After one of these errors, a further request to that server would only cost time.
_SERVER_ERRORS: Final = ("server_unavailable", "server_too_old")


def record_unfinished(repository: Repository, outcomes: Outcomes, missing: list[str]) -> None:
    """Record each unfinished root, and add it to the failures that kl may post to KL_WEBHOOK.

    `missing` describes the roots that are in the review file, but not in the checkout. If a result
    cannot be recorded, the user only gets a notice.
    """
    invocation = repository.invocation
    if missing:
        invocation.to_announce["the review"] = Failure(STOPPED, "; ".join(missing))

    unfinished = {
        root: outcome for root, outcome in outcomes.items() if outcome.status.is_unfinished
    }
    commit = git.current_commit(repository.top) if unfinished else None
    unusable_servers: dict[str, str] = {}  # with their errors
    unrecorded: dict[str, list[str]] = {}  # the names of roots, by error
    for root, outcome in unfinished.items():
        failure = Failure(outcome.status.value, outcome.detail)
        invocation.to_announce[root.name] = failure
        if root.address is None:  # it has no state that could have the row
            continue
        if error := unusable_servers.get(root.address.server):
            unrecorded[error].append(root.name)
            continue

        info = invocation.describe(root.name)
        try:
            settings = repository.servers.settings(root)
            reason = failures.record(invocation, settings, failure, info, commit)
        except KilolockError as exc:
            unrecorded.setdefault(exc.message, []).append(root.name)
            if exc.code in _SERVER_ERRORS:
                unusable_servers[root.address.server] = exc.message
        else:
            # The server may already have a more exact reason from the failed run, and returns that.
            invocation.to_announce[root.name] = replace(failure, reason=reason)

    for error, names in unrecorded.items():
        repository.reporter.notice(f"cannot record the result of {shorten(names)}: {error}")
