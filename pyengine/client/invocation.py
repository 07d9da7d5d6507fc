"""What all steps of one command share, such as its reporter and its connections.

The command creates one `Invocation`, and passes it to the workflow. Further in, a `RootModule` or a
`Repository` carries it.

With -recursive, the process of each root module inherits a copy, so the main process does not see
changes to that copy.
"""

import os
import time
import uuid
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Final, Self

import msgspec

from pyengine.client.connections.opening import Connections
from pyengine.client.pull_requests import find_pull_request
from pyengine.client.reporter import Reporter
from pyengine.client.text import as_web_url
from pyengine.text.pasted import read_trimmed

FAILED: Final = "failed"
STOPPED: Final = "stopped"
NOT_RUN: Final = "not run"

# GitLab, Jenkins, Buildkite and CircleCI set these.
_JOB_VARIABLES: Final = ("CI_JOB_URL", "BUILD_URL", "BUILDKITE_BUILD_URL", "CIRCLE_BUILD_URL")
# Azure Pipelines, AWS CodeBuild and TeamCity set no variable CI.
_CI_VARIABLES: Final = ("CI", "TF_BUILD", "CODEBUILD_BUILD_ID", "TEAMCITY_VERSION")


@dataclass(frozen=True)
class Failure:
    """Why a root module was not applied, or not completely."""

    # As in the table of -recursive, such as "failed" or "stopped".
    result: str
    reason: str
    # The objects that Terraform's errors name.
    addresses: Sequence[str] = ()
    # The policies that have stopped the apply.
    policies: Sequence[str] = ()


class Invocation:
    """One command. Use it as a context manager, which closes its resources."""

    def __init__(self, reporter: Reporter) -> None:
        self.reporter = reporter
        self.connections = Connections(reporter, is_outside_ci=not is_ci_job(os.environ))
        # What must be closed when the command ends, such as the temporary files of its plans.
        self.resources = ExitStack()
        self.resources.callback(self.connections.close)
        # The rows of kl.list_policies by server and environment, which are requested only once.
        self.policies: dict[tuple[str, str], list[dict[str, Any]]] = {}

        # The command's rows in kl.apply_runs share this ID, so that they can be found together.
        self.id = str(uuid.uuid4())
        # When the command began, by the monotonic clock, which all its processes share.
        self.began_at = time.monotonic()
        # The given flags that switch off a guard, each with its value if it has one.
        self.overrides: list[str] = []
        # The checksum of the review file that is being applied.
        self.review: str | None = None
        # In the process of one of many root modules, the name of that root module.
        self.root_name: str | None = None
        # The failed applies for the webhook, by the name of the root module or the state.
        self.to_announce: dict[str, Failure] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.resources.__exit__(kind, error, traceback)

    def report_to(self, reporter: Reporter) -> None:
        """Replace the reporter in a forked process, whose copy of it would reach nobody."""
        self.reporter = self.connections.reporter = reporter

    def describe(self, root_name: str | None = None) -> dict[str, object]:
        """Return the `info` of an apply run."""
        info = {
            "invocation": self.id,
            "root": root_name or self.root_name,
            "ci_run": os.environ.get("GITHUB_RUN_ID") or os.environ.get("CI_JOB_ID"),
            "job_url": find_job_url(os.environ),
            "pull_request": msgspec.to_builtins(find_pull_request(os.environ)),
            "review": self.review,
            "overrides": self.overrides,
        }
        return {name: value for name, value in info.items() if value}


def is_ci_job(env: Mapping[str, str]) -> bool:
    """Return whether the command runs in a CI job."""
    values = {read_trimmed(env, name).lower() for name in _CI_VARIABLES}
    return bool(values - {"", "0", "false"} or find_job_url(env))


def find_job_url(env: Mapping[str, str]) -> str | None:
    """Return the http or https URL of the CI job, without a user name or password."""
    urls = [read_trimmed(env, name) for name in _JOB_VARIABLES]

    # GitHub Actions has no variable with the whole URL.
    run = env.get("GITHUB_RUN_ID")
    repository = env.get("GITHUB_REPOSITORY")
    if run and repository:
        url = f"{read_trimmed(env, 'GITHUB_SERVER_URL')}/{repository}/actions/runs/{run}"
        attempt = env.get("GITHUB_RUN_ATTEMPT") or "1"
        urls.append(url if attempt == "1" else f"{url}/attempts/{attempt}")

    return next(filter(None, map(as_web_url, urls)), None)
