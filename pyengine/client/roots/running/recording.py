"""Record on the server which root modules an apply has not finished, and why.

The main process does this at the end of `kl apply -recursive`, so that the history also shows the
roots that failed, were stopped, are incomplete or were not run. An applied or unchanged root has
recorded its own run. A *skipped* root, for which kl knew without Terraform that there is nothing to
do, has no run. One request records all skipped roots as clean plans.
"""

from dataclasses import replace

from pyengine.client import git
from pyengine.client.applying import failures
from pyengine.client.configuration.files.input_files import find_inputs
from pyengine.client.git.work_tree import WorkTree
from pyengine.client.invocation import STOPPED, Failure
from pyengine.client.roots.discovering.repository import Repository
from pyengine.client.roots.outcome import Outcomes, Status
from pyengine.errors import KilolockError
from pyengine.text.wording import listed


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
            # A further request to that server would only cost time.
            if exc.code == "server_unavailable":
                unusable_servers[root.address.server] = exc.message
        else:
            # The server may already have a more exact reason from the failed run, and returns that.
            invocation.to_announce[root.name] = replace(failure, reason=reason)

    for error, names in unrecorded.items():
        repository.reporter.notice(f"cannot record the result of {listed(names)}: {error}")


def record_clean_skips(repository: Repository, outcomes: Outcomes, tree: WorkTree | None) -> None:
    """Record a skipped root like an empty plan, as evidence against needless stops for reverts.

    `tree` is the checkout as it was before the run.
    """
    if tree is None:
        return
    heads = {}
    for root, outcome in outcomes.items():
        checkout = root.checkout
        is_skipped = outcome.status is Status.SKIPPED and root.directory.is_relative_to(tree.top)
        if (
            is_skipped
            and checkout
            and not find_inputs(checkout, checkout.variables, tree.uncommitted)
        ):
            heads[root] = repository.heads[root]
    repository.servers.record_clean_plans(heads, tree.commit)
