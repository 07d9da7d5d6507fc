"""Record why an apply did not succeed, and announce that if the apply was unattended.

An apply returns its `Failure`, which `conclude` stores in kl.apply_runs. `recording` does the same
for an error that is raised. `announcing` posts all failures of the command to a webhook.

An apply is *stopped* if kl has refused it or was interrupted while Terraform was not running, and
has *failed* after any other error. With -recursive, a root module can also be *not run* or
*incomplete* (`Status` in roots/outcome.py). An apply is *unattended* if it has -auto-approve or a
plan file.

Instance keys may be secret, so they are masked in the stored and posted reasons.
"""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

from pyengine.client import git
from pyengine.client.actors import actor_of
from pyengine.client.applying.diagnosis import without_keys
from pyengine.client.connections import webhook
from pyengine.client.invocation import (
    FAILED,
    NOT_RUN,
    STOPPED,
    Failure,
    Invocation,
    find_job_url,
)
from pyengine.client.planning.preparing.root_module import RootModule
from pyengine.errors import EXIT_FAILED, KilolockError
from pyengine.settings import Settings
from pyengine.settings.state_url import StateUrl
from pyengine.text.pasted import read_trimmed
from pyengine.text.wording import count, listed

# With these errors, kl refuses to start an apply.
_REFUSALS: Final = ("stopped", "invalid_request", "invalid_configuration", "changed_meanwhile")
# The apply itself has already reported a token that it cannot use.
_TOKEN_ERRORS: Final = ("forbidden", "unauthenticated")
_MOST_ANNOUNCED: Final = 10


@contextmanager
def recording(root: RootModule) -> Iterator[None]:
    """Record an error that ends the apply of one root module, even before its run begins."""
    try:
        yield
    except KilolockError as exc:
        conclude(root, Failure(STOPPED if exc.code in _REFUSALS else FAILED, exc.message))
        raise
    except KeyboardInterrupt:
        conclude(root, Failure(STOPPED, "it was interrupted"))
        raise


def conclude(root: RootModule, failure: Failure | None) -> int:
    """Record the failure of an apply without -recursive, if any. Return the exit status."""
    if failure is None:
        return 0
    root.invocation.to_announce[root.state.name] = failure
    record_in(root, failure)
    return EXIT_FAILED


def record_in(root: RootModule, failure: Failure) -> None:
    """Record the failure of an open root module, or report why that is not possible."""
    info = root.invocation.describe()
    try:
        record(root.invocation, root.settings, failure, info, git.current_commit(root.directory))
    except KilolockError as exc:
        if exc.code not in _TOKEN_ERRORS:
            root.reporter.notice(f"cannot record why the apply ended: {exc.message}")


def record(
    invocation: Invocation,
    settings: Settings,
    failure: Failure,
    info: Mapping[str, object],
    commit: str | None,
) -> str:
    """Record a failure for the state of the settings. Return the stored reason.

    The server keeps the more exact reason that a failed run may already have.
    """
    address = StateUrl.read(str(settings.state_url))
    reason: str = invocation.connections.call_server(
        # An outage may be the cause of the failure, and the apply has already waited for its end.
        replace(settings, retry_max=0),
        "record_apply_result",
        state=address.state,
        slice=address.slice,
        result=failure.result,
        reason=without_keys(failure.reason),
        actor=actor_of(settings),
        info=info,
        failed_addresses=failure.addresses or None,
        git_commit=commit,
        policies=failure.policies or None,
    )
    return reason


@contextmanager
def announcing(invocation: Invocation, *, is_unattended: bool) -> Iterator[None]:
    """Post one message to KL_WEBHOOK if an unattended apply fails or is stopped."""
    failures = invocation.to_announce
    has_raised = False
    try:
        yield
    except (KilolockError, OSError, KeyboardInterrupt):
        has_raised = True
        raise
    finally:
        url = read_trimmed(os.environ, "KL_WEBHOOK")
        if url and is_unattended and (failures or has_raised):
            try:
                webhook.post(url, message_for(failures), "Nobody was told about this apply")
            except KilolockError as exc:  # the apply's own error matters more
                invocation.reporter.notice(exc.message)


def message_for(failures: Mapping[str, Failure]) -> str:
    """Return the webhook's message. Without failures, the command has failed as a whole."""
    # A root module that was not run is usually a consequence, so the message only names it.
    causes = {name: failure for name, failure in failures.items() if failure.result != NOT_RUN}
    has_failed = not failures or any(failure.result == FAILED for failure in causes.values())
    lines = ["kl apply failed" if has_failed else "kl apply was stopped"]
    if not failures:
        lines[0] += "; the log of this job says why"

    for name, failure in list(causes.items())[:_MOST_ANNOUNCED]:
        reason = webhook.literal(without_keys(failure.reason))
        lines.append(f"- {webhook.literal(name)} {failure.result}: {reason}")
    if len(causes) > _MOST_ANNOUNCED:
        lines.append(f"... and {count(len(causes) - _MOST_ANNOUNCED, 'more root module')}")

    if not_run := [webhook.literal(name) for name in failures if name not in causes]:
        lines.append(f"Not run: {listed(not_run, 5)}")
    if job_url := find_job_url(os.environ):
        lines.append(f"Job: {job_url}")
    return "\n".join(lines)
